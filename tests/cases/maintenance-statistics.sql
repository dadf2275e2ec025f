-- Maintenance scripts repeat ANALYZE until the statistics show it, and estimate row counts from pages.
CREATE TABLE t (id int, name text, code text COLLATE "C");
SELECT last_analyze IS NULL, analyze_count FROM pg_stat_user_tables WHERE relname = 't';
INSERT INTO t SELECT generate_series(1, 30);
ANALYZE t;
SELECT last_analyze IS NOT NULL, analyze_count, vacuum_count FROM pg_stat_user_tables WHERE relname = 't';
VACUUM t;
VACUUM ANALYZE t;
VACUUM (ANALYZE) t;
VACUUM (ANALYZE false) t;
SELECT analyze_count, vacuum_count, pg_stat_get_analyze_count(relid) FROM pg_stat_user_tables WHERE relname = 't';
SELECT (reltuples / relpages * (pg_relation_size(oid) / 8192))::bigint FROM pg_class WHERE relname = 't';
-- Schema tools compare these.
CREATE INDEX keys ON t (id, name, code, lower(name), name COLLATE "POSIX");
SELECT indcollation FROM pg_index WHERE indexrelid = 'keys'::regclass;
CREATE PROCEDURE twice(INOUT n int) LANGUAGE sql AS 'SELECT n * 2';
SELECT data_type, type_udt_name, dtd_identifier FROM information_schema.routines WHERE routine_name = 'twice';
