-- The functions of contrib extensions are objects of the catalogs, with privileges.
CREATE SCHEMA ext;
CREATE EXTENSION pgcrypto SCHEMA ext;
CREATE EXTENSION "uuid-ossp" SCHEMA ext;
CREATE EXTENSION pg_trgm;
CREATE EXTENSION citext;
CREATE EXTENSION hstore;
CREATE ROLE extension_caller;
GRANT USAGE ON SCHEMA ext TO extension_caller;
CREATE TABLE t (id uuid DEFAULT ext.uuid_generate_v4(), n int);
GRANT ALL ON t TO extension_caller;
SELECT p.oid::regprocedure, pg_get_function_arguments(p.oid), pg_get_function_result(p.oid), provolatile, proisstrict, proparallel, lanname, proacl
FROM pg_proc p JOIN pg_language l ON l.oid = prolang WHERE proname IN ('digest', 'gen_salt', 'uuid_generate_v5', 'each', 'similarity') ORDER BY p.oid::regprocedure::text COLLATE "C";
SELECT extname, count(*) FROM pg_depend JOIN pg_extension e ON e.oid = refobjid AND deptype = 'e' JOIN pg_proc p ON p.oid = objid AND classid = 'pg_proc'::regclass
WHERE pronamespace = 'ext'::regnamespace GROUP BY 1 ORDER BY 1;
SELECT count(*), min(external_language) FROM information_schema.routines WHERE routine_schema = 'ext';
SELECT 'ext.crypt'::regproc, to_regprocedure('crypt(text, text)'), to_regprocedure('ext.crypt(text, text)'), 'split_part(citext, citext, int)'::regprocedure;
-- PostgreSQL's dumps name the support functions too.
GRANT ALL ON FUNCTION public.gtrgm_out(public.gtrgm), public.gtrgm_in(cstring), public.max(public.citext), public.each(hs public.hstore, OUT key text, OUT value text) TO extension_caller;
GRANT ALL ON FUNCTION ext.digest TO extension_caller;
GRANT ALL ON FUNCTION ext.crypt(text) TO extension_caller;
GRANT ALL ON FUNCTION public.crypt(text, text) TO extension_caller;
REVOKE ALL ON ALL FUNCTIONS IN SCHEMA ext, public FROM PUBLIC;
GRANT EXECUTE ON FUNCTION ext.digest(text, text) TO extension_caller;
SELECT has_function_privilege('extension_caller', 'ext.digest(text, text)', 'EXECUTE'), has_function_privilege('extension_caller', 'ext.digest(bytea, text)', 'EXECUTE');
SELECT proacl FROM pg_proc WHERE oid = 'ext.digest(text, text)'::regprocedure;
SET ROLE extension_caller;
SELECT ext.digest('a', 'md5'), replace('aA', 'a', 'b'), length(gen_random_uuid()::text), (SELECT key FROM each('k=>v'::hstore));
SELECT sum(n), avg(n)::int, max(n), max(n) OVER () FROM generate_series(1, 3) n GROUP BY n ORDER BY n;
SELECT ext.digest('a'::bytea, 'md5');
SELECT ext.crypt('a', '$1$a');
SELECT similarity('a', 'b');
SELECT replace('aA'::citext, 'a', 'b');
SELECT * FROM skeys('k=>v'::hstore);
INSERT INTO t (n) VALUES (1);
RESET ROLE;
GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA ext TO extension_caller;
SET ROLE extension_caller;
PREPARE hashed AS SELECT ext.crypt($1, '$1$a');
EXECUTE hashed('a');
EXECUTE hashed('b');
INSERT INTO t (n) VALUES (1);
RESET ROLE;
REVOKE EXECUTE ON FUNCTION ext.crypt FROM extension_caller;
SET ROLE extension_caller;
EXECUTE hashed('c');
RESET ROLE;
-- The privileges follow a moved extension, and end with it.
ALTER EXTENSION pgcrypto SET SCHEMA public;
SELECT has_function_privilege('extension_caller', 'crypt(text, text)', 'EXECUTE'), has_function_privilege('extension_caller', 'gen_salt(text)', 'EXECUTE');
DROP EXTENSION pgcrypto;
CREATE EXTENSION pgcrypto;
SELECT proacl IS NULL FROM pg_proc WHERE proname = 'crypt';
DROP TABLE t;
DROP SCHEMA ext CASCADE;
DROP ROLE extension_caller;
DROP OWNED BY extension_caller;
DROP ROLE extension_caller;
