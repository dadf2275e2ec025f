-- A left join that nothing reads is removed only if it cannot repeat a row.
create table people (id int primary key, boss bigint, team int, site text, score float8);
create table teams (id int, site text, name text, unique (id, site));
create table badges (person int, kind text, code int unique deferrable, rank int, weight float8);
create unique index on badges (rank) where rank > 1;
insert into people values (1, null, 1, 'a', 0), (2, 1, 1, 'b', '-0'), (3, 1, null, null, 'NaN'), (4, 9, 2, 'a', 1);
insert into teams values (1, 'a', 'one'), (1, 'b', 'two'), (null, null, 'none'), (null, null, 'void');
insert into badges values (1, 'x', 1, 1, 0), (1, 'y', 2, 1, '-0'), (2, 'x', 3, 2, 'NaN');
create view staff as select p.id, b.id as boss, top.id as top, t.name, n.count
from people p left join people b on b.id = p.boss left join people top on top.id = b.boss
    left join teams t on t.id = p.team and t.site = p.site
    left join (select person, count(*) from badges group by person) n on n.person = p.id;
select id from staff order by 1;
select count(*) from staff;
select id, top, count from staff order by 1;
select id from staff where name is null order by 1;
select count(*) from people p left join teams t on t.id = p.team;
select count(*) from people p left join teams t on t.id is not distinct from p.team and t.site is not distinct from p.site;
select count(*) from people p left join teams t on t.id = p.team and t.site = p.site or t.name = 'one';
select count(*) from people p left join people q on q.id / 2 = p.id;
select count(*) from people p left join badges b on b.rank = p.id;
select count(*) from people p left join (select person from badges group by person, kind) b on b.person = p.id;
select count(*) from people p left join (select person from badges group by grouping sets ((person), (person))) b on b.person = p.id;
select count(*) from people p left join (select weight from badges group by weight) b on b.weight = p.score;
select count(*) from people p left join (select id, generate_series(1, 2) from people) q on q.id = p.id;
select p.id, (select count(*) from badges where person = q.id) from people p left join people q on q.id = p.boss order by 1;
begin;
set constraints all deferred;
update badges set code = 1;
select count(*) from people p left join badges b on b.code = p.id;
rollback;
prepare counted as select count(*) from people p left join teams t on t.id = p.team and t.site = p.site;
execute counted;
execute counted;
alter table teams drop constraint teams_id_site_key;
insert into teams values (1, 'a', 'again');
execute counted;
-- The single row of a collecting aggregate is a parameter of the rest.
create table items (id int primary key, n int, name text);
insert into items select i, nullif(i % 500, 0), 'item ' || i from generate_series(1, 3000) i;
with c as (select array_agg(id * 3) as ids from items where id <= 400) select count(*), sum(id) from items, c where id = any(ids);
with c as (select array_agg(n) as ids from items where id > 2900) select count(*) from c, items where n <> all(ids);
with c as (select array_agg(id) as ids from items where false) select count(*), max(cardinality(ids)) from items, c where n = any(ids);
with c as (select array_agg(id order by id desc) as ids, count(*) from items where id < 4)
select id, array_position(ids, id), ids, count from items join c on id <= count + 1 order by 1;
with c as (select jsonb_object_agg(name, id) as ids from items where id < 9)
select (ids ->> name)::int % 2, count(*), count(*) filter (where ids ? name) from items, c group by 1 order by 1;
with c as (select string_agg(name, ',') || ',' as names from items where id between 7 and 9)
select id from items, c where strpos(names, name || ',') > 0 order by id desc limit 2;
select p.id, (select count(*) from items, (select array_agg(id + p.id) as ids from people) c where id = any(ids) and id > p.id + 1)
from people p order by 1;
with c as (select array_agg(id) as ids from people) update items set n = cardinality(ids) from c where id = any(ids) returning id, n;
with c as (select array_agg(id) as ids from people) select id from items, c where id = any(ids) order by id for update of items;
delete from items using (select array_agg(id + 1) as ids from people) c where id = any(ids) returning id;
-- An outer row with a long array.
create table lists (id int, members bigint[], limit_id int);
insert into lists values (1, array(select generate_series(1, 900, 3)), 700), (2, '{7,8,null,7}', 100), (3, null, 1),
    (4, array(select i % 200 from generate_series(1, 400) i), null), (5, array(select generate_series(2000, 2200)), 2100);
select l.id, count(i.id), sum(i.id) from lists l left join items i on i.id = any(l.members) and i.id < coalesce(l.limit_id, 50)
group by 1 order by 1;
select v, a, v = any(a), v <> all(a), v::text = any(a::text[]), md5(v::text)::uuid <> all(array(select md5(i::text)::uuid from unnest(a) i))
from (values (1), (3), (null)) x(v), (values ('{1,2}'::int[]), ('{}'), (null)) y(a) order by 1, 2;
-- The rows of a recursion stay in their join.
with recursive r(n) as (select 1 union all select n + 1 from r, (select array_agg(id) as ids from people) c where n = any(ids)) select * from r;
