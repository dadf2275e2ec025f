-- Subqueries in the select list keep the order of locked rows, and a LIMIT takes the first of them.
create table jobs(id int primary key,pri int); insert into jobs select i,i from generate_series(1,20) i;
create table att(job int,n int); insert into att select i,i from generate_series(1,20) i;
select id,(select max(n) from att where job=jobs.id) from jobs order by pri desc limit 3 for update skip locked;
select id,(select count(*) from att where job=jobs.id), (select string_agg(n::text,',') from (select n from att where job=jobs.id and n<=jobs.pri order by n limit 2) s) from jobs order by pri desc limit 1 for update skip locked;
select id,1 in(select count(*) from att where job=jobs.id),array(select count(*) from att where job=jobs.id) from jobs order by pri desc limit 3 for update;
select id,exists(select from att where job=jobs.id and n%2=0), id in (select n*2 from att), id not in (select n*2 from att) from jobs order by pri desc for share;
select id,exists(select from att where job=jobs.id and n%2=0), id in (select n*2 from att), (id,pri) in (select n*2,job from att) from jobs order by pri desc limit 5 offset 2 for share;
select id,(select max(n) from att where job=j.id) from (select * from jobs order by pri desc limit 3 for update) j;
with c as (select * from jobs order by pri desc limit 3 for update) select id,(select max(n) from att where job=c.id) from c;
select id,(select max(n) from att where job=jobs.id) m from jobs order by m desc limit 3 for update;
begin; declare c cursor for select id,(select max(n) from att where job=jobs.id) from jobs order by pri desc for update; fetch 2 from c; update jobs set pri=-pri where current of c; commit; select * from jobs where pri<0;
