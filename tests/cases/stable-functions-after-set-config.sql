-- A STABLE function sees a setting that its statement has changed before the call.
create table m(t int); insert into m values(1),(2),(2),(3),(3),(3);
create function tenant() returns int language plpgsql stable as $$begin return current_setting('app.t')::int; end$$;
create function own() returns setof int language plpgsql stable as $$begin return query select t from m where t=tenant(); end$$;
create function own_sql() returns setof int language sql stable as $$select t from m where t=tenant()$$;
create function total() returns bigint language sql stable as $$select count(*) from m where t=current_setting('app.t')::int$$;
create function enter(t int) returns text language plpgsql as $$begin return set_config('app.t',t::text,true); end$$;
set app.t=1;
select tenant() from set_config('app.t','2',true);
with c as (select set_config('app.t','2',true)) select s.* from c,own() s;
with c as (select set_config('app.t','3',true)) select s.* from c,own_sql() s;
select s.* from enter(2),own() s;
select i,set_config('app.t',i::text,true),total() from generate_series(1,3) i;
prepare each_tenant as select i,enter(i),tenant(),total() from generate_series(1,3) i;
execute each_tenant; execute each_tenant; execute each_tenant;
select tenant(),total();
-- A condition is tested before the select list is computed.
select t,set_config('app.t','1',true) from m where t=tenant();
with c as (select set_config('app.t','2',true)) select count(*) from c,lateral (select from m where t=tenant() and c is not null) s;
