-- DISTINCT ON keeps one row of a set unless the query has an ORDER BY.
select distinct on (a) a, generate_series(1, 1 + a) > 0 from (values (1), (1)) t (a);
select distinct on (a) a, generate_series(1, 2) from (values (2), (1), (1)) t (a) order by a;
-- A read-only mode that was set after a savepoint ends with that savepoint.
create table t (a int not null, b int not null);
begin;
savepoint s;
set transaction read only;
show transaction_read_only;
release savepoint s;
show transaction_read_only;
insert into t values (1, 1);
commit;
begin read only;
savepoint s;
release savepoint s;
insert into t values (2, 2);
rollback;
select count(*) from t;
select pg_size_pretty(size), pg_size_pretty(-size)
from unnest('{10.5, 10239, 10239.5, 10240, 10485247, 10485248, 1000000000000.5, 11528652096115048448, 1e30}'::numeric[]) size;
select pg_size_pretty(10240::bigint), pg_size_pretty(null::bigint) is null, pg_size_pretty(pg_relation_size('t') * 0);
select i, to_char(i * interval '1 month', 'rm|FMRM|') from unnest(array[-13, -12, -1, 0, 1, 12, 13]) i;
-- The replica identity follows its index through a rename and a change of type.
create unique index by_a on t (a);
create unique index by_b on t (b);
alter table t replica identity using index by_b;
alter index by_b rename to renamed;
alter table t alter b type bigint;
select indexrelid::regclass::text, indisreplident from pg_index where indrelid = 't'::regclass order by 1;
select relreplident, reloptions from pg_class where oid = 't'::regclass;
alter table t replica identity full;
select count(*) from pg_index where indrelid = 't'::regclass and indisreplident;
