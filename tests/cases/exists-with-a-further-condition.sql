-- EXISTS with equal keys and a further condition, where many rows of both sides have the same key.
create table q(id int primary key,t int,st text,at int, n numeric); insert into q select i,nullif(i%7,6),'s'||i%11,nullif((i*37)%500,499), (i%40)/4.0 from generate_series(1,3000) i;
select count(*),sum(id) from q a where not exists(select from q b where b.t=a.t and b.at>a.at);
select count(*),sum(id) from q a where exists(select from q b where b.t=a.t and a.at>=b.at+490);
select count(*),sum(id) from q a where not exists(select from q b where b.t=a.t and (b.at,b.id)>(a.at,a.id));
select count(*),sum(id) from q a where not exists(select from q b where b.t=a.t and (b.st,b.at,b.id)<=(a.st,a.at,a.id-1));
select count(*),sum(id) from q a where not exists(select from q b where b.t=a.t and b.n<a.n);
select count(*),sum(id) from q a where not exists(select from q b where b.t=a.t and b.id/2995<>a.id/2995);
select sum(id) filter (where exists(select from q b where b.t=a.t and b.st>a.st)) from q a;
select count(*),sum(id) from q a where id<100 and not exists(select from q b where b.t=a.t and b.at<a.at-400);
select count(*),sum(id) from q a where not exists(select from q b where b.id<300 and b.t=a.t and b.at<a.at-400);
select count(*),sum(id) from q a where exists(select from q b where b.t=a.t and (b.at<a.at-495 or b.at=a.id and b.id>a.at));
select count(*),sum(id) from q a where t=1 and not exists(select from q b where b.t=a.t and 1000/(b.t-2)-b.at>a.at-1100);
select count(*),sum(id) from q a where exists(select from q b where (b.t,b.st)=(a.t,a.st) and b.at>a.at and b.n>a.n);
select count(*),sum(id) from q a where exists(select from q b where b.t*-0.0::float8=a.t*0.0::float8 and b.at=a.id+7 and b.id<>a.id and b.id<900);
select id from q a where not exists(select from q b where b.t=a.t and b.id<a.id) order by id limit 9;
select id, exists(select from q b where b.id<200 and b.t=a.t and b.at>a.at+450) from q a order by id desc limit 40;
-- All pairs with equal keys would be five billion.
create table events as select i id, i%2 tenant from generate_series(1,100000) i;
select id from events a where not exists(select from events b where b.tenant=a.tenant and b.id>a.id) order by id;
select count(*) from events a where exists(select from events b where b.tenant=a.tenant and b.id<a.id and b.id%3<>a.id%3);
