-- EXECUTE keeps its statements with their plans. They must follow every change that a new analysis would see.
create table items (id int primary key, name text, price numeric(6, 2), made date);
insert into items select i, 'item ' || i, i * 1.5, date '2024-01-01' + i from generate_series(1, 20) i;
create function run(statement text) returns text language plpgsql as $$
declare result text;
begin
    execute statement into result;
    return result;
exception when others then
    return sqlstate;
end $$;
select run(format('select name from items where id = %s', n)) from unnest(array[1, 2, 3, 99, 5000000000, 2.0, 2.5, 4]) n;
select run(format('select id from items where made = %L', d)) from unnest(array['2024-01-02', '2024-01-03', 'never', '2024-02-30', '2024-01-05']) d;
select run(format('select count(*) from items where name = %L or id = %s', 'it''s', i)) from generate_series(1, 3) i;
select run(format('update items set price = %s where id = %s returning price', p, i)) from (values (1, 1.005), (2, 7), (3, 123456), (4, 8)) v(i, p);
select run(format('insert into items values (%s, %L) returning id', i, 'new')) from unnest(array[21, 22, 22, 23]) i;
select run('select $1'), run('select name from items where id = 1 and price > $1'), run('select 1; select name from items where id = 2');
-- The same text means another table after a change of the search path or of the catalog.
create schema other;
create table other.items as select i as id, 'other ' || i as name from generate_series(1, 3) i;
create function follows() returns setof text language plpgsql as $$
declare result text; path text = current_setting('search_path');
begin
    for i in 1..9 loop
        if i = 4 then perform set_config('search_path', 'other', true); end if;
        if i = 6 then alter table items alter name type int using id * 100; end if;
        if i = 8 then create temp table items as select 1 as id, 'temporary' as name; end if;
        execute 'select name::text from items where id = $1' into result using 1;
        return next result;
        execute 'select name::text from items where id = ' || 1 + i % 2 into result;
        return next result;
    end loop;
    drop table pg_temp.items;
    perform set_config('search_path', path, true);
end $$;
select follows();
-- The types of USING belong to the statement.
create function typed(value anyelement) returns text language plpgsql as $$
declare result text;
begin
    execute 'select pg_typeof($1)::text || $1' into result using value;
    return result;
end $$;
select typed(1), typed(2), typed('a'::text), typed(1.5), typed(3);
create function mixed() returns setof text language plpgsql as $$
begin
    for i in 1..3 loop
        return query execute 'select ($1 / 2)::text' using i * 3;
        return query execute 'select ($1 / 2)::text' using i * 3.0::float8;
    end loop;
end $$;
select mixed();
-- A statement sees the writes before it, and a recursive call runs the same statement.
create function countdown(n int) returns text language plpgsql as $$
declare result text;
begin
    execute format('update items set price = price + %s where id = 10', n);
    execute format($s$select price || case when %s > 0 then ' ' || countdown(%s) else '.' end from items where id = 10$s$, n, n - 1) into result;
    return result;
end $$;
select countdown(3);
select countdown(2);
