-- NaN and the infinities, in both forms of numeric
create table v (id int, x numeric);
insert into v values (1, '-inf'), (2, -2), (3, 0.0), (4, 0.5), (5, 'Infinity'), (6, 'nan');
select a.x, b.x, a.x + b.x, a.x - b.x, a.x * b.x, a.x / nullif(b.x, 0), a.x % nullif(b.x, 0), div(a.x, nullif(b.x, 0)), a.x < b.x from v a, v b order by a.id, b.id;
select a.x, b.x, a.x ^ b.x from v a, v b where not (a.x = 0 and b.x < 0) and not (a.x < 0 and b.x = 0.5) order by a.id, b.id;
select x, -x, abs(x), sign(x), round(x, 1), floor(x), exp(x), scale(x), trim_scale(x), x::float8, x::float8::numeric, to_json(x), to_char(x, '999.99'), to_char(x, '9.9EEEE') from v order by v.x;
select sqrt(x), ln(x), log(x, 2), log(2, x), width_bucket(x, 1, 0, 4) from v where id in (4, 5) order by id;
select id, sum(x) over w, avg(x) over w, stddev(x) over w, count(*) over (order by x range between cast('inf' as numeric) preceding and 1 preceding) from v window w as (order by id rows 1 preceding) order by id;
select 'NaN'::numeric::int;
select 'inf'::numeric::bigint;
select 'inf'::numeric / 0;
select 'inf'::numeric(5,2);
select generate_series(1, 'inf'::numeric);
select extract(epoch from timestamp 'infinity') + 1, -extract(year from date '-infinity'), extract(julian from timestamp 'infinity'), extract(epoch from timestamp 'infinity') > 1e300, extract(epoch from timestamp 'infinity')::numeric;

create table f (id int, small numeric(4,2), long numeric(18,0), wide numeric(60,10));
create index on f (small);
insert into f values (1, 99.99, 1, 1), (2, 'NaN', 'NaN', 'NaN'), (3, -99.99, -1, -1);
prepare checks as select *, small + 1, small * long * long * 2.0, -wide, small::numeric(10,3), small::numeric, small::float8, small = long, small > 1e30, small = 'NaN', small < 'inf' from f order by f.small;
execute checks;
vacuum f;
execute checks;
select id from f where small = 'NaN';
select id from f where small > 100;
select sum(small), avg(long), max(wide), min(wide), variance(small) from f;
select id % 2, sum(small), sum(wide) from f group by 1 order by 1;
select id, sum(small) over (order by id rows between current row and 1 following) from f order by id;
