-- PL/pgSQL in functions, procedures and DO blocks.
create table item (id int primary key, name varchar(5), price numeric(6,2), tags text[], e vector(2), at timestamp(3));
insert into item values (1, 'a', 1.5, '{x,y}', '[1,0]', '2030-01-01'), (2, 'b', 2, null, '[0,1]', null), (3, 'c', null, '{z}', null, null);
create function loops(n int) returns text language plpgsql as $$
<<top>> declare s text := ''; k int default 0; t text; a int[];
begin
  for i in 1..n loop s := s || i; end loop;
  for i in reverse n+4..n by 2 loop s = s || ',' || i; end loop;
  while k < 5 loop k := k + 1; continue when k = 2; exit when k = 4; a[k] := k; end loop;
  <<outer_loop>> loop loop exit outer_loop; end loop; end loop outer_loop;
  foreach t in array array['p', 'q'] loop s := s || t; end loop;
  declare k constant int := 9; begin s := s || k || top.k || loops.n || $1; end;
  case n when 1, 2 then s := s || 'low'; when 3 then s := s || 'three'; end case;
  if (case when n = 1 then true end) then return 'one'; elsif n = 2 then return null; else return s || a::text; end if;
end $$;
select loops(n) from generate_series(1, 3) n;
select loops(4);
create function rows_of() returns setof text language plpgsql as $$
declare r record; w item%rowtype; p item.price%type; q p%type; n bigint; v vector(2); j jsonb := '{"a": 1}';
begin
  for r in select * from item order by id loop return next concat_ws('/', r.name, r.price, r.tags[1], r.e, r.at); end loop;
  for r in execute 'select $1 + 1 as name' using 4 loop return next r.name; end loop;
  select * into w from item where id = 1;
  w.price := 3.14159; w.id := 4; w.tags[2] := 'w'; v := w.e;
  return next w::text; return next to_jsonb(w) - 'e'; return next v <-> '[1,1]'; return next j->>'a';
  insert into item values (w.*);
  w.id := 5;
  insert into item select w.* returning price * 1.111 into q;
  return next q;
  select price, id into p, n from item where id = 99;
  return next found || ' ' || (p is null);
  select * into r from item where false;
  return next (r is null) || ' ' || (r.id is null);
  delete from item where id > 3; get diagnostics n = row_count; return next n;
  perform 1 from item; return next found;
  n := count(*) from item; return next n;
  execute format('select max(%I) from item where id < $1', 'id') into strict n using 3; return next n;
  return query select name::text from item order by e <-> v limit 1;
  return query execute 'select ''last''';
end $$;
select * from rows_of();
select count(*) from rows_of();
select count(*) from rows_of();
create function squares(n int) returns table (k int, square bigint) language plpgsql as $$ begin for i in 1..n loop k := i; square := i * i; return next; end loop; end $$;
select count(*), sum(square) from squares(1000);
select id, s.* from item left join lateral squares(id - 1) s on true order by 1, 2;
create function one_item(int) returns item language plpgsql as $$ declare k alias for $1; r item; begin select * into strict r from item where id >= k; return r; end $$;
select * from one_item(3);
select one_item(1);
select one_item(9);
alter table item drop at;
select one_item(3);
create function attempt(statement text) returns text language plpgsql as $$
declare detail text; name text; step int := 0;
begin
  insert into item (id) values (100); step := 1; perform set_config('app.step', 'set', true);
  execute statement;
  raise exception 'undo % %% %', true, null using errcode = 'AB123', detail = 'own';
exception
  when unique_violation or sqlstate 'AB123' then
    get stacked diagnostics detail = pg_exception_detail, name = constraint_name;
    return concat_ws('|', sqlstate, sqlerrm, detail, name, step, nullif(current_setting('app.step', true), ''));
  when data_exception or exclusion_violation then return sqlstate;
  when others then raise;
end $$;
select attempt('insert into item (id) values (1)');
select attempt('create table undone ()'), attempt('select 1 / 0');
select attempt('select nothing');
select count(*), to_regclass('undone') from item;
create function fib(n int) returns int language plpgsql immutable as $$ begin if n < 2 then return n; end if; return fib(n - 1) + fib(n - 2); end $$;
select fib(12), id from item where id = fib(3);
create function endless() returns int language plpgsql as $$ begin return endless(); end $$;
select endless();
create function silent() returns int language plpgsql as $$ begin end $$;
select silent();
create function misshapen() returns table (a text) language plpgsql as $$ begin return query select id from item; end $$;
select * from misshapen();
create function bad() returns int language plpgsql as $$ begin x := 1; end $$;
create function bad() returns int language plpgsql as $$ begin selec 1; end $$;
create function bad() returns int language plpgsql as $$ declare x nothing; begin end $$;
create function bad() returns int language plpgsql as $$ begin raise '%'; end $$;
create function bad() returns void language plpgsql as $$ begin return 1; end $$;
do $$ declare x int not null := 1; begin x := null; end $$;
do $$ declare x constant int := 1; begin x := 2; end $$;
do $$ declare x varchar(2); begin x := 'long'; end $$;
do $$ declare r record; begin perform r.a; end $$;
do $$ declare id int; begin perform id from item; end $$;
do $$ declare x int; begin update item set price = 1 returning id into x; end $$;
do $$ begin select 1; end $$;
do $$ begin assert 1 = 2, 'no'; exception when others then null; end $$;
do $$ declare n int:=-2; r record; begin create table made as select n as a; for r in select table_name from information_schema.tables where table_name = 'made' loop execute 'alter table ' || quote_ident(r.table_name) || ' add b int'; end loop; insert into made values (n, n); end $$;
select * from made order by b;
create procedure restock(wanted int, inout amount numeric, out label text) language plpgsql as $$ begin
  insert into item as i (id, price) values (wanted, amount) on conflict (id) do update set price = i.price + amount returning price, name into amount, label; end $$;
create procedure remove(int) language sql as 'delete from item where id = $1';
call restock(1, 1, null);
do $$ declare a numeric := 5; l text; begin call restock(2, a, l); call remove(3); update item set name = l || a::int where id = 2; end $$;
call remove(1);
select id, name from item;
select remove(1);
call fib(1);
call nothing();
\df restock
create function place(k int) returns text language plpgsql as $$ declare r item; begin
  select * into r from item where id = k for update;
  with gone as (delete from item where id = k returning name) select name into r.name from gone;
  insert into item (id, name) values (k + 1, case when exists (select from item where id = k) then 'old' else r.name end);
  return r.name; end $$;
select place(n) from generate_series(2, 5) n;
create function cursors() returns setof int language plpgsql as $$
declare top int := 2; bound cursor for select generate_series(1, top) n; free refcursor; k int;
begin
  for r in bound loop return next r.n; end loop;
  top := 3; open bound; move bound;
  loop fetch bound into k; exit when not found; return next k; end loop;
  close bound;
  open free for execute 'select $1' using 7; fetch next from free into k; return next k;
end $$;
select array_agg(n) from cursors() n;
do $$ declare c cursor for select 1; begin open c; open c; end $$;
-- Settings.
create function configured() returns text language plpgsql set app.a = 'inside' set timezone = 'Asia/Tokyo' as $$ begin
  set app.b = 'lasting'; return current_setting('app.a') || timestamptz '2030-01-01 00:00+00'; end $$;
set app.a = 'outside';
select configured();
select current_setting('app.a'), current_setting('app.b');
-- A timeout ends any loop.
create function spin() returns int language plpgsql as $$ begin loop begin loop end loop; exception when others then null; end; end loop; end $$;
set statement_timeout = 200;
select spin();
do $$ begin loop end loop; end $$;
do $$ begin perform pg_sleep(30); end $$;
reset statement_timeout;
select fib(5);
