-- Triggers on every path that writes rows.
create table log (n serial, entry text);
create function drain() returns setof text language sql as 'with gone as (delete from log returning *) select entry from gone order by n';
create function logged() returns trigger language plpgsql as $$ begin
  insert into log (entry) values (concat_ws(' ', tg_name, tg_when, tg_level, tg_op, tg_table_name, tg_argv[0], old, to_jsonb(new)));
  return coalesce(new, old); end $$;
create table t (id int primary key, v text, version int not null, twice int generated always as (version * 2) stored);
create function bump() returns trigger language plpgsql as $$ begin
  if new.v = 'skip' then return null; end if;
  new.version := coalesce(old.version, 0) + 1; return new; end $$;
create trigger bump before insert or update on t for each row execute function bump();
create trigger rows after insert or update or delete on t for each row execute function logged('arg');
create trigger first before insert or update or delete or truncate on t execute function logged();
create trigger last after insert or update or delete or truncate on t for each statement execute procedure logged();
\set QUIET off
insert into t values (1, 'a'), (2, 'skip'), (3, 'c') returning *;
update t set v = case id when 1 then 'skip' else 'd' end returning *;
update t set v = 'skip' returning *;
insert into t values (1, 'e'), (4, 'f') on conflict (id) do update set v = excluded.v returning *;
insert into t values (1, 'e') on conflict do nothing;
copy t (id, v) from stdin;
5	g
6	skip
\.
delete from t where id = 99;
truncate t;
\set QUIET on
select * from drain();
drop trigger first on t;
insert into t values (5, 'g');
with gone as (delete from t returning *) insert into t select 7, v from gone;
drop trigger last on t;
truncate t;
create or replace trigger rows after update of v on t for each row when (old.v is distinct from new.v) execute function logged();
insert into t values (1, 'a');
update t set id = 1;
update t set v = 'a';
update t set v = 'b';
alter table t disable trigger rows;
update t set v = 'c';
alter table t enable always trigger rows;
set session_replication_role = replica;
update t set v = 'd';
reset session_replication_role;
alter trigger rows on t rename to changed;
comment on trigger changed on t is 'logs';
select tgname, tgtype, tgenabled, tgattr, tgfoid::regproc, pg_get_triggerdef(oid), obj_description(oid, 'pg_trigger') from pg_trigger order by 1;
select trigger_name, event_manipulation, action_timing, action_statement from information_schema.triggers order by 1, 2;
drop function bump;
drop function bump cascade;
alter table t rename v to w;
update t set w = 'e';
alter table t drop w;
alter table t drop w cascade;
select * from drain();
create trigger bad before insert on t for each row when (old.id = 1) execute function logged();
create trigger bad before insert on t execute function drain();
create trigger bad before insert on t execute function nothing();
drop trigger bad on t;
drop trigger if exists bad on nowhere;
select logged();
-- Foreign keys, and keys that a trigger changes.
create table parent (id int primary key);
create table child (id int primary key, p int references parent on delete cascade on update set null, note text);
insert into parent values (1), (2), (3);
insert into child values (1, 1), (2, 2), (3, 3);
create trigger a before update or delete on child for each row execute function logged();
create trigger b after update of p or delete on child for each row execute function logged();
delete from parent where id = 1;
update parent set id = 4 where id = 2;
select * from drain();
create function rekey() returns trigger language plpgsql as $$ begin
  if new.note = 'id' then new.id := 2; elsif new.note = 'p' then new.p := 9; else delete from child where id = old.id; end if; return new; end $$;
create trigger c before update on child for each row when (old.* is distinct from new.*) execute function rekey();
update child set note = 'id' where id = 3;
update child set note = 'p' where id = 3;
update child set note = 'self' where id = 3;
-- A BEFORE trigger sees the earlier rows of its statement.
create table line (n int, e vector(2), tags text[], price numeric(5,2), at timestamptz(3));
create function numbered() returns trigger language plpgsql as $$ begin select coalesce(max(n), 0) + 1 into new.n from line; return new; end $$;
create function touched() returns trigger language plpgsql as $$ begin new.at = now(); new.price = new.price / 3; return new; end $$;
create trigger numbered before insert on line for each row execute function numbered();
create trigger touched before update on line for each row when (new.n <> 2) execute function touched();
insert into line select null, array[k, 1], array[k::text], k from generate_series(1, 3) k;
create function summed() returns trigger language plpgsql as $$ begin
  insert into log (entry) select count(*) || ' ' || coalesce(sum(b.price - a.price), 0) from before_rows b join after_rows a using (n); return null; end $$;
create trigger summed after update on line referencing old table as before_rows new table as after_rows execute function summed();
update line set n = n;
update line set n = n where false;
select n, e, tags, price, at is null from line order by n;
select * from drain();
-- Recursion, and a table that is in use.
create table deep (n int);
create function again() returns trigger language plpgsql as $$ begin execute tg_argv[0] using new; return new; end $$;
create trigger again after insert on deep for each row when (pg_trigger_depth() < 3) execute function again('insert into deep select ($1).n + 1');
insert into deep values (1);
select count(*) from deep;
create or replace trigger again after insert on deep for each row execute function again('insert into deep values (1)');
insert into deep values (1);
create or replace trigger again before insert on deep for each row execute function again('truncate deep');
insert into deep values (1);
-- Partitions.
create table whole (k int primary key, v text) partition by list (k);
create table one partition of whole for values in (1);
create table two (v text, k int not null);
alter table whole attach partition two for values in (2, 3);
create trigger a before insert or update on whole for each row execute function logged();
create trigger b after insert or update or delete on whole for each row execute function logged();
create trigger c after insert on two for each row execute function logged();
insert into whole values (1, 'a');
insert into two values ('b', 2);
update whole set v = 'c' where k = 1 returning *, tableoid::regclass;
insert into whole values (1, 'd') on conflict (k) do update set v = 'e';
drop trigger a on whole;
update whole set k = 3 where k = 1;
delete from whole where k = 2;
select * from drain();
