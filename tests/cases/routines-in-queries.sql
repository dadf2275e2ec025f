-- Functions in all parts of a query and in policies, a hybrid search, and a trigger over columns of many types.
create type st as enum ('a','b');
create table d(id bigint generated always as identity primary key, content text, fts tsvector generated always as (to_tsvector('english', content)) stored, e vector(3), team int, s st default 'a', u uuid, j json, b bytea, iv interval day, c char(3), n numeric, h halfvec(2), sv sparsevec(3), bt bit(2), ia int[], ts timestamp(0), va varchar(4)[], dt date);
insert into d(content,e,team,u,j,b,iv,c,n,h,sv,bt,ia,ts,va,dt) select 'cat '||k, array[k,1,2], k%3, md5(k::text)::uuid,'{"a": 1}','ab','2 days','x',1.50,'[1,2]','{1:1}/3','10','{1,2}','2030-01-01','{q}','2030-01-01' from generate_series(1,300) k;
create index on d using hnsw(e vector_l2_ops);
vacuum d;
create function hybrid_search(query_text text, query_embedding vector(3), match_count int, full_text_weight float = 1, semantic_weight float = 1, rrf_k int = 50) returns setof d language sql as $$
with full_text as (select id, row_number() over(order by ts_rank_cd(fts, websearch_to_tsquery(query_text)) desc) as rank_ix from d where fts @@ websearch_to_tsquery(query_text) order by rank_ix limit least(match_count, 30) * 2),
semantic as (select id, row_number() over (order by e <#> query_embedding) as rank_ix from d order by rank_ix limit least(match_count, 30) * 2)
select d.* from full_text full outer join semantic on full_text.id = semantic.id join d on coalesce(full_text.id, semantic.id) = d.id
order by coalesce(1.0 / (rrf_k + full_text.rank_ix), 0.0) * full_text_weight + coalesce(1.0 / (rrf_k + semantic.rank_ix), 0.0) * semantic_weight desc limit least(match_count, 30) $$;
select * from hybrid_search('7','[1,0,0]',2,2);
select id from hybrid_search('8','[1,0,0]',2,2);
select id from hybrid_search('9','[1,0,0]',3,2);
alter function hybrid_search stable;
select * from hybrid_search('7','[1,0,0]',2,2);
create table au(op text, o jsonb, nw json, who text, t text);
create function f() returns trigger as $$ BEGIN
 IF NEW IS DISTINCT FROM NULL THEN NEW.s = 'b'; END IF; NEW."content" := NEW.content || NEW.c || NEW.s; NEW.e = l2_normalize(NEW.e); new.ia = new.ia || 3; new.h = new.h + new.h;
 IF (TG_OP = 'UPDATE' and old.s = 'a' and new.s in ('b')) THEN INSERT INTO au VALUES (TG_OP, to_jsonb(OLD), row_to_json(NEW.*), user, TG_RELID::regclass::text || TG_TABLE_SCHEMA || new.bt::text|| new.iv || new.ts || new.va[1]); END IF; RETURN NEW; END; $$ language 'plpgsql';
create trigger t before update on d for each row execute function f();
update d set team=team where id<3 returning *;
alter type st add value 'c';
update d set s='c' where id=5 returning s;
create table l (like d including all);
select count(*) from pg_trigger;
create table p(k int, v int) partition by range(k);
create function inc() returns trigger language plpgsql as $$ begin if row(new.*) is distinct from row(old.*) then new.v = new.v+1; end if; return new; end $$;
create trigger t before insert or update on p for each row execute function inc();
create table p1 partition of p default;
insert into p values (1,1),(2,2) returning *;
insert into p1 values (1,1) returning *;
alter table p add z int default 4;
create table m(t int); insert into m values (1);
create function mine() returns int language sql stable security definer as 'select t from m';
create function ok(x int) returns bool language sql security definer as 'select exists(select from m where t=x)';
create function teams() returns setof int language sql stable security definer as 'select t from m';
create role routine_reader; grant all on d to routine_reader; grant all on m to routine_reader; alter table d enable row level security; create policy a on d using (team=mine());
set role routine_reader;
select id from d order by e <-> '[50,1,2]' limit 1;
select id from d order by e <-> '[50,1,2]' limit 1;
select id from d order by e <-> '[50,1,2]' limit 1;
update m set t=2;
select id from d order by e <-> '[50,1,2]' limit 1;
select id from d order by e <-> '[50,1,2]' limit 1;
select id from d order by e <-> '[50,1,2]' limit 1;
update m set t=0;
select id from d order by e <-> '[50,1,2]' limit 1;
reset role; alter policy a on d using (ok(team)); set role routine_reader;
select id from d order by e <-> '[50,1,2]' limit 1;
select count(*) from d where 1/(team-1) < 5;
select id from d where id=3 for update;
delete from d where id in (6,7) returning id;
reset role; alter policy a on d using (team in (select teams())); set role routine_reader;
select count(*) from d;
reset role; drop owned by routine_reader; drop role routine_reader;
select count(*) from d a join d b on ok(a.team) and a.id=b.id;
select count(*) from d a left join m on ok(a.team+m.t);
select ok(team), count(*) from d group by ok(team) order by ok(team);
select distinct ok(team) from d order by ok(team);
select count(*) filter (where ok(team)), bool_or(ok(team)) from d having ok(0);
select id, (select count(*) from m where ok(d.team)) from d where id<4 order by 1;
select id from d order by id limit mine()+1;
select id from d order by id limit ok(0)::int;
with recursive r(n) as (select 0 union all select n+1 from r where ok(n)) select * from r;
select * from (values (ok(0)),(ok(1))) v;
begin; declare c cursor for select ok(team) from d order by id; fetch 3 c; commit;
prepare q(int) as select $1; execute q(mine());
create function g(p text, ids int[], lim int default null, f jsonb default '{}') returns json language plpgsql as $$ declare r json; x text[] := '{}'; y int[] = array[]::int[]; ts timestamptz = '2030-01-01'; name text; value int; i integer; t2 double precision; k character varying(20) := 'day'; begin
 select json_agg(t) into r from (select id from d where (p is null or content like p || '%') and id = any(ids) order by case when p = 'x' then id end, id limit lim offset 0) t;
 x := array_append(x, p); x := x || 'z'::text; for i in 1 .. array_length(ids,1) loop y := y || ids[i]; end loop; for i in array_lower(ids,1)..array_upper(ids,1) loop value := i; end loop; for i in value..5 loop null; end loop;
 name := date_trunc(k, ts + (value || ' days')::interval) || to_char(ts,'YYYY') || regexp_replace(k,k,'x') || extract(year from ts) || (k ~ k) || round(1.234, value) || to_tsvector('english',k)::text;
 if not found or value between 1 and 2 then t2 := 1/3.0; end if; -- comment
 update m set t = value where t is not null; select t as value into i from m order by value;
 for name, k in select * from jsonb_each_text(f) loop x := x || name; end loop;
 return json_build_object('r', r, 'x', x, 'y', y, 'n', name, 't', t2, 'i', i); end $$;
select g(null, '{1,2}'); select g('cat', array[3,4], 1, '{"a":1}'); select g('cat', array[3,4], 2);
create function tx(t regclass) returns text language plpgsql as $$ declare c int; begin execute format('select count(*) from %s', t) into c; return t || ':' || c; end $$;
select tx('m'); select tx('p');
create function sw(inout a int, inout b int) language plpgsql as $$ begin select b,a into a,b; end $$;
select * from sw(1,2); select to_json(s) from sw(1,2) s;
create function oc() returns table(a int) language sql as 'select 1'; select to_json(x), x.a from oc() x;
create function ms() returns setof m language sql as 'select * from m'; select to_json(x) from ms() x;
create function nn() returns text language sql as 'select null'; select nn(), nn() is null;
create function lit() returns text language sql as $$ select '1' $$; select lit() + 1; select lit() from m order by lit(); select 1 as x from m group by lit();
create function vv() returns void language sql as ''; select vv() is null;
create function uid() returns uuid language sql stable as $$ select coalesce(nullif(current_setting('request.jwt.claim.sub', true), ''), (nullif(current_setting('request.jwt.claims', true), '')::jsonb ->> 'sub'))::uuid $$; select uid();
create function ci(t text) returns int language sql immutable as 'select t::int'; select case when false then ci('x') end;
create function dist(a vector, b vector) returns float language sql immutable as 'select a <-> b'; select id from d order by dist(e,'[9,1,2]') limit 1;
create function rnd() returns float language plpgsql as 'begin return random(); end'; alter table p add r float default rnd(); select count(distinct r) from p;
do $$ declare r record; begin select 1 a, 2 a, null c into r; r := row(1,'x'); raise exception '% %', r, r.f1; end $$;
do $$ begin create function zz() returns int language sql as 'select 3'; insert into au(op) values (zz()); drop function zz; end $$;
do $$ declare x int = 1; begin insert into au(op) values ((select x)), (x in (select t from m where t = x)); insert into au(op) select x where not exists (select from m where t=x); end $$;
do $$ declare r record; begin for r in explain select 1 loop end loop; for r in update m set t=t returning * loop end loop; end $$;
select op, o, t from au;
drop function if exists nope(d), nope2(nosuch);
\d p
\dft
