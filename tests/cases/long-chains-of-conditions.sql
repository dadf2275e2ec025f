-- ORMs load rows by composite keys with one condition for each row.
create table pairs (a int, b text, primary key (a, b));
insert into pairs select i % 100, 'k' || i / 100 from generate_series(0, 999) i;
create function counted(template text, term text, operator text, terms int) returns text language plpgsql as $$
declare result text;
begin
    execute format(template, (select string_agg(format(term, i % 120, i / 120), operator order by i) from generate_series(1, terms) i)) into result;
    return result;
end $$;
select counted('select count(*) from pairs where %s', $t$a = %s and b = 'k%s'$t$, ' or ', n) from unnest(array[5, 65, 1500]) n;
select counted('select count(*) from pairs where not (%s)', '(a = %s and b = ''k%s'')', ' or ', 1500);
select counted('select count(*) from pairs where %s', '(a <> %s or b <> ''k%s'')', ' and ', 300);
select counted('select bool_and(a < 0 or a > 5) or false from pairs where a < 0 or a > 90 group by a > 95 or a < 0 having (a > 95 or a < 0) is null or %s',
    'min(a) between %s + 200 and %s', ' or ', 40) is not null;
select counted('select sum(case when %1$s then 1 when a = 0 or b = ''k9'' then 1000 else 0 end) from pairs where a < 50 or a > 98',
    'a = %s and case when a = 1 or a = 2 then false else b = ''k%s'' end', ' or ', 1500);
-- A condition is evaluated only if those before it have not decided the result.
select counted('select count(*) from pairs where a = 0 or %s or 100 / a = 1', 'a = %s + %s + 500', ' or ', 100);
