-- values keep their scale, and results get PostgreSQL's
select 12.50, -0.00, 1e3, 1.50e1, 1e-3, '12.50'::numeric, '0x1F'::numeric, ' 1_000.0_0 '::numeric, 100000000000000000000.10;
select 1.50 + 1, 1.50 - 0.500, 1.50 * 2.0, 10.0 / 4, 1 / 3.0, 1 / 30000.0, 1e20 / 3, 7.50 % 2, -7.5 % 2.00, div(7.50, 2), -(1.50 + 1), 2 ^ 0.5, 2.0 ^ 10;
select round(1.255, 2), round(1.5, 4), round(2.5), round(1250.0, -2), trunc(1.259, 2), trunc(1.5, 3), trunc(-1259.5, -1), floor(-1.50), ceil(1.01), abs(-1.50), sign(-0.10);
select scale(1.500), min_scale(1.500), trim_scale(1.500), scale(1e3), mod(7.50, 2), gcd(1.50, 2.5), lcm(1.50, 2.5), factorial(25), length(factorial(1000)::text);
select sqrt(2.0), sqrt(1e-30), sqrt(1e41), exp(-50.0), exp(1.0), exp(0.0), exp(200.0), ln(2.0), ln(1.0), ln(1.000001), ln(1e100), log(100.0), log(2, 1024.0), power(100, 0.5), power(1.1, -3), power(-2.0, 3), 1.000001 ^ 1000000;
select 1.50::float8, 1.5::float8::numeric, 0.1::real::numeric, 1e100::float8::numeric, 2.5::int, (-2.5)::bigint, 1.255::numeric(5,2), 1::numeric(10,3), 1.50::text, '1.50'::jsonb::numeric;
select 1255::numeric(3,-1), 0.001234::numeric(2,4), (1 / 3.0)::numeric(1000,80), 1::numeric(80,2) + 1, pg_typeof(1::numeric(100,2));
select 1e400::float8;
select 1e-400::float8;
select 10000::numeric(3,-1);
select 1e131071 * 10;
select 1::numeric(5,1001);
select extract(epoch from timestamp '2024-01-01 00:00:01.5'), extract(second from time '01:02:03'), extract(epoch from date '2024-01-01'), extract(julian from timestamp '2024-01-01 08:00'), extract(julian from timestamp '2024-01-01'), extract(year from date '2024-01-01') / 3;
select generate_series(1.0, 2, 0.25);
select width_bucket(5.35, 0.024, 10.06, 5), width_bucket(0.3, 0.1, 0.4, 3), width_bucket(1.0, 3, 0, 3), width_bucket(1.50, array[1, 1.5, 2]);
select to_char(1.005, '9.99EEEE'), to_char(1e-500, '9.9EEEE'), to_char(12.50, 'FM999.99'), to_number('12.50', '99.999');
select coalesce(null, 1.50, 2), coalesce(null::numeric(5,2), '1.5'), case when x then 1.50 else 2.5 end, nullif(1, 1.5), nullif('1.50', 2.0), nullif(1.0, 1.00), greatest(1.0, 1.00), least(1.00, 1.0, 2) from (values (true), (false)) v(x);
select array[1.50, 2.5, 3], '{1.50,NULL}'::numeric[], array[1.5] || 2.25, array_append(array[1.5], 2.250), array[1.5] || array[2.25], array_replace(array[1.0, 2.0], 1, 3.00), array[[1.5], [2.25]], row(1.50, 2.0);
select to_jsonb(1.50), jsonb_build_object('a', 1.0 / 4), '{"a": 1.50, "b": 1e2, "c": -0.0}'::jsonb, to_json(array[1.10]), concat(1.50, 1 / 8.0), format('%s', 2 / 4.0);
select pg_size_pretty(1e6::numeric), pg_size_pretty(sum(2048::bigint));
select array[0.5, 0.25]::vector, '{1.50,2}'::numeric[]::vector;
select row(1.5) union all select row(2.25);
select 1.5 union all select 2.250 union all select 3;
with recursive r(n) as (select 1.0 union all select n * 1.5 from r where n < 3) select * from r;

create table t (id int primary key, free numeric, price numeric(8,2), wide numeric(200,90), list numeric[], twice numeric generated always as (free * 2.0) stored);
insert into t values (1, 12.50, 12.5, 0.1, '{1.0,1.00}'), (2, 1e-30, 0, 1e100, null), (3, 1e60, 1.005, null, '{}');
copy t (id, free, price, list) from stdin;
4	0.000	1	{2.50}
\.
prepare put(int, numeric) as insert into t (id, free, price) values ($1, $2, $2);
execute put(5, 7.100);
execute put(6, 7.10);
alter table t add column late numeric default 1.50, add column lates numeric[] default '{1.0}';
select * from t order by id;
vacuum t;
copy (select * from t order by id) to stdout;
select column_name, numeric_precision, numeric_scale from information_schema.columns where table_name = 't' and data_type = 'numeric' order by ordinal_position;
select sum(free), avg(free), min(free), max(free), sum(price), avg(price), sum(id::bigint), avg(id) from t where id in (1, 4, 5);
select stddev(free), stddev_pop(price), variance(id), var_pop(id::bigint), var_samp(price), stddev(1), corr(free, price) from t where id in (1, 4, 5);
select sum(free), avg(price), stddev(id) from t where id < 0;
select id, sum(free) over w, avg(price) over w, variance(free) over w, min(free) over w > 1, lag(price, 1, 0) over (order by id) from t where id > 3 or id = 1 window w as (order by id rows 1 preceding) order by id;
select id, count(*) over (order by free range between 5.4 preceding and current row), rank() over (order by free) from t order by id;
alter table t alter column price type numeric, alter column late type numeric(3,1);
select price, late from t order by id;

create table large (k int, fixed numeric(38,18), plain numeric);
insert into large select 1, 9e19 + g, 9e55 + g from generate_series(1, 8) g;
select sum(fixed), sum(plain), avg(plain), sum(fixed * fixed), sum(distinct fixed) from large;
select k, sum(fixed), avg(plain), stddev(plain) from large group by k;
select sum(fixed) over (order by fixed rows 2 preceding) from large order by 1 desc limit 1;
