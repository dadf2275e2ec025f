-- GRANT and REVOKE, default privileges, memberships, and how the catalogs and functions show them.
SET ROLE keeper
CREATE TABLE t (id serial PRIMARY KEY, a text, b text)
CREATE VIEW v AS SELECT id, a FROM t
CREATE SEQUENCE s
CREATE TYPE mood AS ENUM ('calm')
CREATE DOMAIN positive AS int
SELECT relname, relacl FROM pg_class WHERE relname IN ('t', 'v', 's')
GRANT SELECT, UPDATE ON t TO ann WITH GRANT OPTION
GRANT INSERT (a), SELECT (id, a) ON t TO staff
GRANT SELECT ON v TO PUBLIC
GRANT ALL ON s TO ben
GRANT SELECT, INSERT ON TABLE s TO auditor
REVOKE ALL ON TYPE mood FROM PUBLIC
GRANT USAGE ON DOMAIN positive TO ann WITH GRANT OPTION
SET ROLE ann
GRANT SELECT, DELETE ON t TO ben WITH GRANT OPTION
GRANT UPDATE (b) ON t TO auditor
SET ROLE ben
GRANT SELECT ON t TO auditor
GRANT SELECT ON t TO ann WITH GRANT OPTION
RESET ROLE
GRANT staff TO nobody_else
SELECT relname, relacl FROM pg_class WHERE relname IN ('t', 'v', 's')
SELECT attname, attacl FROM pg_attribute WHERE attrelid = 't'::regclass AND attnum > 0
SELECT typname, typacl FROM pg_type WHERE typname IN ('mood', '_mood', 'positive')
SELECT (aclexplode('{=r*w/postgres}')).*, 1
SELECT grantor::regrole, grantee::regrole, privilege_type, is_grantable FROM pg_class, aclexplode(relacl) WHERE relname = 't'
-- for keeper ann ben auditor nobody_else
GRANT SELECT ON t TO PUBLIC
GRANT ALL ON t TO staff
GRANT SELECT (b) ON t TO staff
GRANT USAGE ON SEQUENCE s TO staff
GRANT USAGE ON TYPE mood TO staff
GRANT CREATE ON SCHEMA public TO staff
GRANT CONNECT ON DATABASE access_control TO staff
GRANT SELECT ON ALL TABLES IN SCHEMA public TO staff
REVOKE SELECT ON t FROM ann
REVOKE GRANT OPTION FOR SELECT ON t FROM ben
SELECT has_table_privilege('t', 'SELECT'), has_table_privilege('t', 'insert, update with grant option'), has_table_privilege('v', 'SELECT')
SELECT has_column_privilege('t', 'a', 'INSERT'), has_column_privilege('t', 3::int2, 'UPDATE'), has_any_column_privilege('t', 'SELECT')
SELECT has_sequence_privilege('s', 'USAGE'), has_type_privilege('mood', 'USAGE'), has_type_privilege('mood[]', 'USAGE'), has_type_privilege('int4', 'USAGE')
SELECT has_schema_privilege('public', 'CREATE'), has_database_privilege(current_database(), 'TEMP'), has_database_privilege('template1', 'CREATE')
SELECT has_table_privilege('pg_authid', 'SELECT'), has_table_privilege('pg_class', 'SELECT'), has_table_privilege('pg_class', 'UPDATE')
SELECT has_function_privilege('pg_reload_conf()', 'EXECUTE'), has_function_privilege('upper(text)', 'EXECUTE'), has_language_privilege('sql', 'USAGE')
SELECT pg_has_role('staff', 'MEMBER'), pg_has_role('staff', 'USAGE'), pg_has_role('keeper', 'SET'), pg_has_role('staff', 'MEMBER WITH ADMIN OPTION')
SELECT relname FROM pg_class WHERE relnamespace = 'public'::regnamespace AND has_table_privilege(oid, 'SELECT')
SELECT table_name FROM information_schema.tables WHERE table_schema = 'public'
SELECT table_name, column_name FROM information_schema.columns WHERE table_schema = 'public'
SELECT table_name, view_definition IS NULL FROM information_schema.views WHERE table_schema = 'public'
SELECT sequence_name FROM information_schema.sequences
SELECT constraint_type FROM information_schema.table_constraints WHERE table_name = 't'
SELECT column_name FROM information_schema.key_column_usage WHERE table_name = 't'
SELECT column_name FROM information_schema.constraint_column_usage WHERE table_name = 't'
SELECT * FROM information_schema.table_privileges WHERE table_schema = 'public'
SELECT * FROM information_schema.role_table_grants WHERE table_schema = 'public'
SELECT * FROM information_schema.column_privileges WHERE table_schema = 'public'
SELECT * FROM information_schema.usage_privileges WHERE object_name IN ('s', 'positive')
SELECT * FROM information_schema.udt_privileges WHERE udt_schema = 'public'
SELECT * FROM information_schema.enabled_roles
SELECT * FROM information_schema.applicable_roles
-- end
-- Errors.
GRANT USAGE ON t TO ann
GRANT EXECUTE ON t TO ann
GRANT flying ON t TO ann
GRANT DELETE (a) ON t TO ann
GRANT SELECT (absent) ON t TO ann
GRANT SELECT ON absent TO ann
GRANT SELECT ON t TO absent
GRANT SELECT ON t_pkey TO ann
GRANT SELECT ON SEQUENCE t TO ann
GRANT USAGE ON DOMAIN mood TO ann
GRANT USAGE ON SCHEMA absent TO ann
GRANT SELECT ON t TO PUBLIC WITH GRANT OPTION
GRANT SELECT ON t TO ann GRANTED BY ben
GRANT EXECUTE ON FUNCTION upper TO ann
GRANT EXECUTE ON FUNCTION absent(int) TO ann
SELECT has_table_privilege('absent', 't', 'SELECT')
SELECT has_table_privilege('absent', 'SELECT')
SELECT has_table_privilege('t', 'USAGE')
SELECT has_table_privilege(1::oid, 'SELECT'), has_schema_privilege(1::oid, 'USAGE'), has_column_privilege('t', 9::int2, 'SELECT')
SELECT has_table_privilege('public', 'v', 'SELECT'), has_table_privilege('ann'::regrole, 't'::regclass, 'UPDATE')
SELECT has_sequence_privilege('t', 'USAGE')
SELECT acldefault('r', 10), acldefault('d', 10), acldefault('c', 10), makeaclitem(0, 10, 'SELECT, UPDATE', true)
-- Revoking a grant option.
REVOKE GRANT OPTION FOR SELECT ON t FROM ann
REVOKE GRANT OPTION FOR SELECT ON t FROM ann CASCADE
REVOKE SELECT ON t FROM staff
SELECT relacl, (SELECT array_agg(attacl::text ORDER BY attnum) FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0) FROM pg_class c WHERE relname = 't'
ALTER TABLE t DROP COLUMN b
BEGIN; REVOKE ALL ON s FROM auditor; DROP ROLE auditor; ROLLBACK
-- Built-in objects.
REVOKE EXECUTE ON FUNCTION md5(text) FROM PUBLIC
GRANT EXECUTE ON FUNCTION md5(text) TO ann
REVOKE SELECT ON pg_stat_activity FROM PUBLIC
GRANT SELECT ON pg_stat_activity TO ann
SELECT proacl FROM pg_proc WHERE proname = 'md5'
SELECT relacl FROM pg_class WHERE relname = 'pg_stat_activity'
-- for ann ben
SELECT md5(a) FROM v
SELECT md5(convert_to(a, 'UTF8')) FROM v
SELECT count(*) > 0 FROM pg_stat_activity
-- end
-- Default privileges.
GRANT CREATE ON DATABASE access_control TO keeper
ALTER DEFAULT PRIVILEGES FOR ROLE keeper GRANT SELECT ON TABLES TO auditor
ALTER DEFAULT PRIVILEGES FOR ROLE keeper IN SCHEMA public GRANT INSERT ON TABLES TO ann WITH GRANT OPTION
ALTER DEFAULT PRIVILEGES FOR ROLE keeper IN SCHEMA public GRANT USAGE ON SEQUENCES TO ann
ALTER DEFAULT PRIVILEGES FOR ROLE keeper REVOKE USAGE ON TYPES FROM PUBLIC
ALTER DEFAULT PRIVILEGES FOR ROLE keeper GRANT USAGE ON SCHEMAS TO ben
ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT USAGE ON SCHEMAS TO ben
ALTER DEFAULT PRIVILEGES GRANT SELECT (a) ON TABLES TO ben
ALTER DEFAULT PRIVILEGES GRANT USAGE ON TABLES TO ben
SELECT defaclrole::regrole, defaclnamespace::regnamespace, defaclobjtype, defaclacl FROM pg_default_acl
-- for keeper ann
ALTER DEFAULT PRIVILEGES FOR ROLE keeper GRANT SELECT ON TABLES TO ann
-- end
SET ROLE keeper
CREATE SCHEMA later
CREATE TABLE later.one (id serial)
CREATE TABLE two (id serial)
CREATE VIEW three AS SELECT 1 AS a
CREATE TYPE four AS ENUM ('a')
RESET ROLE
SELECT relname, relacl FROM pg_class WHERE relname IN ('one', 'one_id_seq', 'two', 'two_id_seq', 'three')
SELECT (SELECT typacl FROM pg_type WHERE typname = 'four'), (SELECT nspacl FROM pg_namespace WHERE nspname = 'later')
ALTER DEFAULT PRIVILEGES FOR ROLE keeper REVOKE SELECT ON TABLES FROM auditor
DROP OWNED BY ann
SELECT defaclrole::regrole, defaclnamespace::regnamespace, defaclobjtype, defaclacl FROM pg_default_acl
-- Memberships.
GRANT staff TO ann WITH ADMIN OPTION
GRANT pg_read_all_data TO auditor
ALTER ROLE keeper CREATEROLE
GRANT ann TO staff
SET ROLE ann
GRANT staff TO ben WITH ADMIN OPTION, SET FALSE
SET ROLE ben
GRANT staff TO ann WITH ADMIN OPTION
RESET ROLE
-- for keeper ann ben auditor
GRANT staff TO auditor
GRANT staff TO auditor GRANTED BY ann
GRANT postgres TO auditor
REVOKE staff FROM ben
CREATE ROLE made IN ROLE postgres
CREATE ROLE made IN ROLE staff
CREATE ROLE made ROLE ann
CREATE ROLE made SUPERUSER
ALTER ROLE ann NOLOGIN
ALTER ROLE ann SET search_path = public
DROP ROLE nobody_else
SELECT has_table_privilege('later.one', 'SELECT'), has_table_privilege('later.one', 'DELETE')
-- end
GRANT staff TO auditor GRANTED BY keeper
GRANT staff TO auditor GRANTED BY ann
REVOKE staff FROM ben
REVOKE ADMIN OPTION FOR staff FROM ann
SELECT member::regrole, grantor::regrole, admin_option, inherit_option, set_option FROM pg_auth_members WHERE roleid = 'staff'::regrole
REVOKE ADMIN OPTION FOR staff FROM ann CASCADE
SELECT member::regrole, grantor::regrole, admin_option FROM pg_auth_members WHERE roleid = 'staff'::regrole
