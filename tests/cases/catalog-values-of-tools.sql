-- GoodJob joins pg_locks with integers, a negative one of which stands for the oid with the same bits.
SELECT pg_advisory_lock(-1);
SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid() AND classid = 'xffffffff'::bit(32)::int;
SELECT count(*) FROM pg_locks JOIN (VALUES (-1), (1)) keys (key) ON objid = key WHERE locktype = 'advisory' AND pid = pg_backend_pid();
SELECT 4294967295::oid = -1, 4294967295::oid IN (-1, 2), 4294967295::oid = ANY ('{-1}'::int[]), 5::oid < -1, (-1)::smallint = 4294967295::oid;
SELECT 'pg_class'::regclass = 1259, 1259 IN (SELECT oid FROM pg_class), 5::oid = 5::bigint;
-- postgres-meta names the columns of these functions.
SELECT e.name FROM pg_available_extensions() e (name, default_version, comment) WHERE e.comment IS NOT NULL AND e.name = 'vector';
SELECT DISTINCT name, trusted IS NOT NULL FROM pg_available_extension_versions() v (name, version, superuser, trusted) WHERE name = 'vector';
CREATE TABLE plain (a int);
CREATE TABLE audited (a int);
CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TRIGGER audit BEFORE INSERT ON audited FOR EACH ROW EXECUTE FUNCTION audit();
SELECT tablename, hastriggers FROM pg_tables WHERE schemaname = 'public' ORDER BY 1;
CREATE FUNCTION paged(query text, size int DEFAULT 20) RETURNS int LANGUAGE sql RETURN size;
SELECT parameter_name, parameter_default FROM information_schema.parameters WHERE specific_name LIKE 'paged%' ORDER BY ordinal_position;
