-- The functions that reset statistics, who may call them, and what monitoring queries read.
create table t(a int primary key); create table u(a int);
insert into t values (1),(2); insert into u values (1);
\c
select pg_sleep(0.1);
select pg_stat_reset_single_table_counters('t'::regclass), pg_stat_reset_single_table_counters(null) is null;
select relname, n_tup_ins from pg_stat_user_tables where relname='t';
select pg_stat_reset();
select relname, n_tup_ins from pg_stat_user_tables order by 1;
select stats_reset > now() - interval '1 minute', tup_inserted from pg_stat_database where datname=current_database();
create role resets_statistics;
set role resets_statistics; select pg_stat_reset(); reset role;
grant execute on function pg_stat_reset() to resets_statistics;
set role resets_statistics; select pg_stat_reset(); reset role;
drop owned by resets_statistics; drop role resets_statistics;
select current_setting('autovacuum'), current_setting('track_counts'), current_setting('autovacuum_freeze_max_age');
select count(*) from pg_statio_user_sequences;
