-- Groups and DISTINCT over the items of an array, with and without other values of the outer row.
create table arr(id int, a int[], t text); insert into arr values (1,'{1,2,2,3}','x'),(2,'{}','y'),(3,null,'z'),(4,'{5,5,null,null}',null);
select id,array(select distinct x from unnest(a) x order by 1), array(select t||count(*)||cardinality(a) from unnest(a) x group by x having count(*)>=least(id,2) order by x), (select count(*) from (select distinct x,t from unnest(a) x) s where x>id) from arr order by id;
select id,u.* from arr, lateral (select distinct x%2 m, a from unnest(a) x) u order by 1,2;
select id,u.* from arr, lateral (select x from unnest(a) x union select id) u order by 1,2;
select id,u.* from arr, lateral (select x,count(*),grouping(x) from unnest(a) x group by rollup(x)) u order by 1,2,4;
