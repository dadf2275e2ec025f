-- Rows of VALUES that repeat a call share its compiled form, and each still gets its own value.
create sequence tickets;
create function ticket() returns bigint language sql as $$select nextval('tickets')$$;
create function filled() returns bigint language plpgsql as $$begin return (select count(*) from events); end$$;
create table events (id uuid primary key, at timestamptz, day date, n bigint, before bigint);
insert into events values (gen_random_uuid(), now(), now()::date, ticket()), (gen_random_uuid(), now(), now()::date, ticket()),
    (gen_random_uuid(), null, current_date, 0), (gen_random_uuid(), now(), current_date, ticket()), (gen_random_uuid(), now(), current_date, ticket())
returning at = now(), day = current_date, n;
prepare more as insert into events (id, n, before) values (gen_random_uuid(), ticket(), filled()), (gen_random_uuid(), ticket(), filled())
returning n, before;
execute more;
execute more;
execute more;
select count(distinct id) from events;
