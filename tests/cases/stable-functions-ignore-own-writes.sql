-- A function that is not volatile sees the rows as they were when its statement began.
create table notes (id int primary key, n int);
create table visits (id serial, what text);
create function total() returns bigint language sql stable as 'select coalesce(sum(n), 0) from notes';
create function is_stored(wanted int) returns bool language plpgsql stable as $$
begin return exists (select from notes where id = wanted); end $$;
create function is_stored_now(wanted int) returns bool language sql as 'select exists (select from notes where id = wanted)';
insert into notes values (1, 10), (2, 20) returning id, total(), is_stored(id);
insert into notes values (3, 30) returning is_stored(id), is_stored_now(id);
update notes set n = n + 1 returning id, total();
insert into notes values (3, 0), (4, 0) on conflict (id) do update set n = 100 returning id, total(), is_stored(id);
with added as (insert into notes values (5, 1) returning id) select id, is_stored(id), total() from added;
with added as (insert into notes select i, 1 from generate_series(100, 139) i returning is_stored(id - 1) as seen)
select count(*) filter (where seen), count(*) from added;
delete from notes where id >= 100;
begin;
insert into notes values (6, 1);
delete from notes where id >= 5 returning id, is_stored(id), total();
select is_stored(5), is_stored(6);
commit;
-- The same holds for rows that a volatile function of the statement writes.
create function add_note(new_id int) returns int language sql as 'insert into notes values (new_id, 1) returning id';
select id, is_stored(id), is_stored_now(id) from (select add_note(i) as id from generate_series(7, 8) i offset 0) s;
-- Each statement of a volatile function begins anew.
do $$ begin
    for i in 9..11 loop
        insert into notes values (i, 1);
        raise notice '% %', is_stored(i), total();
    end loop;
end $$;
-- A stable function may still write through a volatile one, and use sequences and temporary tables.
create function visit(what text) returns int language sql as 'insert into visits (what) values (what) returning id';
create function noted(id int) returns int language plpgsql stable as $$
begin raise notice 'noting %', id; return visit('note ' || id); end $$;
insert into notes values (12, 1), (13, 1) returning noted(id);
select * from visits order by id;
create temp table own as select 7 as n;
create function numbered(id int) returns text language plpgsql stable as $$
begin return id || ' ' || currval('visits_id_seq') || ' ' || nextval('visits_id_seq') || ' ' || (select n from own); end $$;
insert into notes values (14, 1), (15, 1) returning numbered(id);
-- A volatile function below a stable one sees and changes the present rows, whatever handlers stand between them.
create function bumped(wanted int) returns int language plpgsql as $$
declare before int;
begin
    select n into strict before from notes where id = wanted for update;
    perform visit('bumped ' || wanted);
    return before;
end $$;
create function guarded(id int) returns int language plpgsql stable as $$
begin return bumped(id); exception when others then return -1; end $$;
insert into notes values (16, 5) returning guarded(id);
select what from visits where what like 'bumped%';
begin;
insert into notes select i, 1 from generate_series(100, 50099) i;
insert into notes values (17, 1);
with added as (insert into notes values (18, 1) returning is_stored(id), is_stored(id - 1)) select * from added;
rollback;
