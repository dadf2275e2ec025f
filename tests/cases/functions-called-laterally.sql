-- A stable SQL function that returns a set is planned as a part of its caller's query, even if its arguments are columns.
create table owners (id int primary key, name text, wanted int, taste vector(2));
create table pets (id int primary key, owner int, name text, weight numeric, looks vector(2));
insert into owners values (1, 'ann', 2, '[0,0]'), (2, 'bo', 1, '[9,1]'), (3, 'cy', 0, null), (4, null, null, '[4,1]');
insert into pets select i, nullif(i % 4, 3), 'pet ' || i, i * 1.5, array[i * i / 10.0, 1] from generate_series(1, 10) i;
create function pets_of(id int) returns setof pets language sql stable as 'select * from pets where owner = pets_of.id';
create function heaviest(who int, n int) returns table (name text) language sql stable
    as 'select name from pets where owner = who order by weight desc limit n';
create function totals(who int) returns table (pets bigint, largest int, weight numeric) language sql stable
    as 'select count(*), max(who), sum(weight * who) from pets where owner = who';
create function grouped(k int) returns table (key int, n bigint) language sql stable
    as 'select id % k, count(*) from pets group by id % k having count(*) > k - 1';
create function nearest(q vector, n int) returns setof int language sql stable
    as 'select id from pets where q is not null order by looks <-> q limit n';
create function nested(who int) returns setof text language sql stable
    as 'select p.name from pets_of(who) p where exists (select from pets q where q.id = p.id + who and q.owner in (select who + 1))';
create function counted(n int) returns setof int language sql immutable
    as 'with recursive r(i) as (select 1 where n > 0 union all select i + 1 from r where i < n) select i from r';
create function twice(who int) returns setof bigint language sql stable
    as 'with own as materialized (select id from pets where owner = who) select count(*) from own union select sum(a.id) from own a, own b';
create function ranked(who int) returns table (id int, place bigint) language sql stable
    as 'select distinct on (id % 3) id, rank() over (partition by who order by id * who) from pets where owner <> who order by id % 3, id';
create function paired(who int) returns table (a int, b int) language sql stable
    as 'select a.id, b.id from (select * from pets where owner = who) a full join (select * from pets where owner = who + 1) b on b.id = a.id + 1';
create function letters(owner owners) returns setof text language sql immutable as $$select regexp_split_to_table(owner.name, '')$$;
create function constant(n int) returns setof int language sql stable strict as 'select 7';
select o.id, p.id, p.name from owners o, pets_of(o.id) p order by 1, 2;
select o.id, p.id, p is null from owners o left join pets_of(o.id + 1) p on p.weight > 4 order by 1, 2;
select o.id, h.name from owners o, heaviest(o.id, o.wanted) h order by 1, 2;
select o.id, h.name from owners o, heaviest(o.id, o.wanted - 1) h order by 1, 2;
select o.id, t.* from owners o, totals(o.id) t order by 1;
select o.id, g.* from owners o, grouped(o.id) g order by 1, 2;
select o.id, n from owners o, nearest(o.taste, 2) n order by 1, 2;
select o.id, n from owners o, nested(o.id) n order by 1, 2;
select o.id, c from owners o, counted(o.wanted) c order by 1, 2;
select o.id, t from owners o, twice(o.id) t order by 1, 2;
select o.id, r.* from owners o, ranked(o.id) r order by 1, 2;
select o.id, p.* from owners o, paired(o.id - 1) p order by 1, 2, 3;
select o.id, l from owners o, letters(o) l order by 1, 2;
select o.id, c from owners o, constant(o.wanted) c order by 1;
-- The rows of each call keep the function's order.
select o.id, array(select * from heaviest(o.id, 5)), (select string_agg(name, ',') from heaviest(o.id, 2)) from owners o order by 1;
select h.* from owners o, heaviest(o.id, 3) h where o.id = 1;
select o.id, h.* from owners o, heaviest(o.id, 2) with ordinality h order by 1, 3;
-- Arguments from two levels, from groups and from the target of a write.
select o.id, (select count(*) from pets p, heaviest(o.id, p.owner) h where p.id < 4) from owners o order by 1;
select wanted, (select pets from totals(wanted)) from owners group by wanted order by 1;
select (select pets from totals(max(o.wanted))) from owners o;
select id from owners o where exists (select from pets_of(o.id) p where p.weight > 14) or id = 3 order by 1;
update owners o set wanted = (select count(*) from pets_of(o.id)) returning id, wanted, (select max(id) from pets_of(o.id));
-- A call fails only for the rows that reach it.
select o.id, g.* from owners o, grouped(o.wanted) g where o.wanted > 0 order by 1, 2;
select o.id, case when o.wanted > 0 then (select count(*) from grouped(o.wanted)) end from owners o order by 1;
