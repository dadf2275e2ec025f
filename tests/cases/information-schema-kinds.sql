-- information_schema tells system tables from views, typed tables from others, and the kinds of routines.
CREATE TYPE pair AS (a int, b text);
CREATE TABLE typed OF pair;
CREATE TABLE plain (a int);
SELECT table_name, table_type, is_insertable_into, is_typed, user_defined_type_schema, user_defined_type_name
FROM information_schema.tables WHERE table_name IN ('typed', 'plain', 'pg_class', 'pg_tables') ORDER BY 1;
CREATE FUNCTION plus(a int, b int) RETURNS int LANGUAGE sql STRICT AS 'SELECT a + b';
CREATE AGGREGATE total(int) (SFUNC = plus, STYPE = int);
CREATE PROCEDURE idle() LANGUAGE sql AS 'SELECT 1';
SELECT routine_name, routine_type FROM information_schema.routines WHERE routine_name IN ('plus', 'total', 'idle') ORDER BY 1;
SELECT routine_name, is_null_call FROM information_schema.routines WHERE routine_name IN ('plus', 'idle') ORDER BY 1;
