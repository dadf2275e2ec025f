-- The condition of FILTER protects subqueries, and the default of lag is evaluated only for the rows that get it.
create table t(id int, g int, s text); insert into t select i, i/4, case when i%3>0 then 's'||i end from generate_series(1,10) i;
create table u(id int, n int); insert into u values (1,1),(2,2),(2,3),(5,5);
select id, lag(id,1,100/(id-2)) over (order by id), lead(s,2,g::text) over (partition by g order by id) from t order by id;
select id, sum((select n from u where u.id=t.id)) filter (where id<>2) over (order by id) from t order by id;
select id, sum((select n from u where u.id=t.id)) filter (where id<>2) over (order by id range 1 preceding) from t order by id;
select id, array_agg(id) filter (where (select min(n) from u where u.id=t.id) is null) over (order by id rows 2 preceding) from t order by id;
select id, count(*) filter (where s>'s2') over w, avg(id) filter (where s is null) over w, max(s) filter (where false) over w from t window w as (partition by g) order by id;
select o.id, x.* from u o, lateral (select sum(id) filter (where id>o.n) over (order by id) from t order by id desc limit 1) x order by 1, 2;
-- The rows of several partitions arrive mixed.
create index on t(id);
select id, sum(id) filter (where s is not null) over w, string_agg(s,'') filter (where id>1) over w from (select * from t order by id limit 8) t window w as (partition by id%2 order by id rows 1 preceding) order by id;
select id, lag(id,1,nullif(g,0)+1) over w, lead(id,1,case when g=0 then 0 else 10/g end) over w, lag(id,nullif(g,1),100/(id-2)) over w from t window w as (partition by id/3 order by id) order by id;
-- A volatile condition is evaluated once for each row.
create sequence drawn;
select count(10/id) filter (where nextval('drawn')%2=0) from t;
select distinct count(10/id) filter (where nextval('drawn')%2=0) over () from t;
select currval('drawn');
