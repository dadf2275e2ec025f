CREATE FUNCTION f() RETURNS int LANGUAGE sql AS 'SELECT 1';
SELECT grantee = 'PUBLIC', is_grantable FROM information_schema.routine_privileges JOIN information_schema.routines USING (specific_name, routine_name)
WHERE routine_name = 'f' ORDER BY 1;
REVOKE EXECUTE ON FUNCTION f FROM PUBLIC;
SELECT grantee = current_user FROM information_schema.role_routine_grants WHERE routine_name = 'f';
CREATE DOMAIN amount AS int;
CREATE TABLE t (x amount);
CREATE VIEW v AS SELECT x FROM t;
CREATE MATERIALIZED VIEW m AS SELECT x FROM t;
SELECT table_name FROM information_schema.column_domain_usage WHERE domain_name = 'amount' ORDER BY 1;
SELECT table_name, udt_name FROM information_schema.column_udt_usage WHERE table_schema = 'public' ORDER BY 1;
SELECT DISTINCT table_name FROM information_schema.table_privileges WHERE table_schema = 'public' ORDER BY 1;
SELECT DISTINCT table_name FROM information_schema.column_privileges WHERE table_schema = 'public' ORDER BY 1;
