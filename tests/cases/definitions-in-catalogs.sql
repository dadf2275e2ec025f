-- pg_depend and information_schema show the columns, types and functions that definitions use.
CREATE TYPE mood AS ENUM ('sad', 'glad');
CREATE DOMAIN amount AS numeric(8, 2) DEFAULT 1 CONSTRAINT positive CHECK (VALUE > 0);
CREATE TYPE pair AS (name varchar(9), m mood);
CREATE FUNCTION twice(int) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT 2 * $1';
CREATE TABLE t (id int PRIMARY KEY, a int, b text, m mood, price amount, doubled int GENERATED ALWAYS AS (a * 2) STORED);
CREATE TABLE other (x int);
CREATE VIEW v AS SELECT id, twice(a), (SELECT count(*) FROM other) FROM t WHERE m = 'glad'::mood GROUP BY id;
CREATE POLICY own ON t USING (a IN (SELECT x FROM other));
CREATE FUNCTION text_of(i int) RETURNS text BEGIN ATOMIC SELECT b FROM t WHERE id = i; END;
SELECT DISTINCT pg_describe_object(classid, objid, objsubid) COLLATE "C", pg_describe_object(refclassid, refobjid, refobjsubid) COLLATE "C"
FROM pg_depend WHERE deptype = 'n' AND objid >= 16384
    AND (refobjid IN ('t'::regclass, 'other'::regclass, 'mood'::regtype, 'amount'::regtype, 'twice'::regproc)
        OR refclassid = 'pg_constraint'::regclass) ORDER BY 1, 2;
SELECT view_name, table_name FROM information_schema.view_table_usage WHERE view_schema = 'public' ORDER BY 2;
SELECT view_name, table_name, column_name FROM information_schema.view_column_usage WHERE view_schema = 'public' ORDER BY 2, 3;
SELECT table_name, specific_name LIKE 'twice%' FROM information_schema.view_routine_usage WHERE table_schema = 'public';
SELECT routine_name, table_name, column_name FROM information_schema.routine_column_usage WHERE routine_schema = 'public' ORDER BY 3;
SELECT routine_name, table_name FROM information_schema.routine_table_usage WHERE routine_schema = 'public';
SELECT table_name, column_name, dependent_column FROM information_schema.column_column_usage;
SELECT domain_name, data_type, numeric_precision, numeric_scale, domain_default, udt_name FROM information_schema.domains WHERE domain_schema = 'public';
SELECT domain_name, constraint_name FROM information_schema.domain_constraints WHERE domain_schema = 'public';
SELECT domain_name, udt_name FROM information_schema.domain_udt_usage WHERE domain_schema = 'public';
SELECT domain_name, table_name, column_name FROM information_schema.column_domain_usage WHERE table_schema = 'public';
SELECT column_name, udt_name FROM information_schema.column_udt_usage WHERE table_name = 't' ORDER BY 1;
SELECT udt_name, attribute_name, ordinal_position, data_type, character_maximum_length, attribute_udt_name FROM information_schema.attributes ORDER BY 3;
SELECT user_defined_type_name FROM information_schema.user_defined_types;
SELECT prosqlbody IS NOT NULL, pg_get_function_sqlbody(oid) LIKE 'BEGIN ATOMIC%END' FROM pg_proc WHERE proname IN ('text_of', 'twice') ORDER BY proname;
ALTER TABLE t DROP CONSTRAINT t_pkey;
CREATE TABLE booked (room int, during int4range, EXCLUDE USING gist (during WITH &&) WHERE (room > 0));
ALTER TABLE booked DROP room;
ALTER TABLE booked DROP room CASCADE;
SELECT count(*) FROM pg_constraint WHERE conrelid = 'booked'::regclass;
