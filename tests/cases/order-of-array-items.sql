-- width_bucket compares in the type of its thresholds.
select width_bucket(9007199254740992::bigint, array[9007199254740993::bigint]);
select width_bucket(date '2020-01-05', array[date '2020-01-01', '2020-02-01']), width_bucket(interval '30 days', '{1 day, 1 month}');
select width_bucket('10.0.0.1'::inet, '{9.0.0.1, ::1}'), width_bucket('1.0'::jsonb, array['"z"', '1', '[0]']::jsonb[]);
select width_bucket(1.5, array[1, 2]), width_bucket(2, array[1.5, 2.00, 3]), width_bucket('b', array['a', 'b', 'c']), width_bucket(1, '{}');
select width_bucket(0::float8, '{-0, NaN}'), width_bucket('NaN'::real, '{1, NaN}'), width_bucket(3, array[5, 1, 4, 2]);
create table limits (id int, x numeric(5, 2), bounds numeric[]);
insert into limits values (1, 1, '{1.0, 2}'), (2, null, '{1}'), (3, 5, null), (4, 0.5, '{}'), (5, 7, '{1, 2, 8}'), (6, 1, '{1, null}');
select id, width_bucket(x, bounds), width_bucket(x, '{1, 6}'), width_bucket(2, bounds) from limits where id < 6 order by id;
select a.id from limits a left join limits b on b.id = a.id + 1 where width_bucket(b.x, '{1, 6}') = 2;
select width_bucket(x, bounds) from limits;
select width_bucket(1e10::float8, 0, 1, 2147483647);
select width_bucket('1'::json, array['2'::json]);
select width_bucket_array(1);
-- Bit strings and vectors keep their order within arrays and rows.
create table items (id int, b varbit, s sparsevec, v vector, h halfvec(1));
insert into items values (1, '1', '{2:1}/2', '[2]', '[2]'), (2, '01', '{}/2', '[-0]', '[0]'), (3, '0', '{1:-1}/2', '[-1, 5]', '[-1]');
select array_agg(id order by array[b]), array_agg(id order by array[s]), array_agg(id order by array[v]), array_agg(id order by array[h]) from items;
select max(array[b]), min(array[s]), max(array[v]), min(array[h]) from items;
select id, array[b] < '{1}', greatest(array[b], '{01}'), array[v] >= array['[0]'::vector], row(b, id)::record < row(B'1'::varbit, 0)::record from items order by id;
select rank(B'01'::varbit) within group (order by b), dense_rank('{}/2'::sparsevec) within group (order by s desc) from items;
select id, b < all ('{1, 011}'), v >= any (array['[0]'::vector, null]), h > all (select h from items where id > 1) from items order by id;
select array_position(array_agg(v order by id), '[0]'), array_remove(array_agg(v order by id), '[0]') from items;
-- An item is appended to an array of an outer row.
create table tags (a varchar(3)[], x varchar(3), c char(3)[], t timestamp(0)[]);
insert into tags values ('{a, b}', 'c', '{a}', '{2020-01-01}');
select (select a || x from generate_series(1, 3) g order by g limit 1), (select count(distinct y) from unnest(x || a) y) from tags;
select (select t || t[1] from generate_series(1, 3) g order by g limit 1), a || 'longer'::varchar from tags;
select (select c || c[1] from generate_series(1, 3) g order by g limit 1), (a || x) = a, (a || x) @> a from tags;
-- A sum without terms is not a negative zero.
select s <-> s, s <+> s, s <#> '{2:-1}/2', inner_product(s, s), l2_norm(s) from items where id = 2;
