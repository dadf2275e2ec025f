-- UPDATE, DELETE and MERGE read only the columns of other relations that they need, wherever they need them.
create table jobs(id int primary key,pri int); insert into jobs select i,i from generate_series(1,20) i;
create table big(id int, body text, tags text[]); insert into big select i,'b'||i,array['x'||i] from generate_series(1,20) i;
update jobs set pri=b.id+1 from big b where b.id=jobs.id and b.body<>'b3' and b.id<5 returning jobs.id, b.tags, pri;
update jobs set pri=length(body) from big b where b.id=jobs.id and b.id<3 returning *;
update jobs set pri=length(body) from big b where b.id=jobs.id and b.id<3 returning to_jsonb(b), (select body);
update jobs j set (pri)=(select length(b.body)+1) from big b where b.id=j.id and b.id<3 returning pri;
merge into jobs using big b on b.id=jobs.id+18 when matched and b.tags<>'{x19}' then update set pri=length(body) when not matched and b.id=1 then insert values (100,cardinality(tags));
merge into jobs using big b on b.id=jobs.id+18 when matched then update set (pri)=row(b.id);
delete from jobs using big b where b.id=jobs.id and b.body='b7' returning b.tags;
delete from jobs using big b where b.id=jobs.id and b.body='b8';
create view vj as select id, pri, pri+1 nx from jobs; update vj set pri=length(b.body) from big b where b.id=vj.id and b.id=9 returning vj.*, b.body;
select * from jobs order by id;
