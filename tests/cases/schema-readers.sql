-- Functions and types that tools use to read a schema, and that PL/pgSQL takes from the catalogs.
SELECT information_schema._pg_numeric_precision(1700, 655366), information_schema._pg_numeric_scale(1700, 655366),
       information_schema._pg_datetime_precision(1184, 3), information_schema._pg_char_octet_length(1043, 16),
       information_schema._pg_numeric_precision_radix(23, -1), information_schema._pg_char_max_length(25, -1);
CREATE DOMAIN positive AS int CHECK (VALUE > 0);
CREATE FUNCTION blamed() RETURNS text LANGUAGE plpgsql AS $$
DECLARE name pg_type.typname%TYPE;
BEGIN PERFORM (-1)::positive;
EXCEPTION WHEN check_violation THEN GET STACKED DIAGNOSTICS name = PG_DATATYPE_NAME; RETURN name;
END $$;
SELECT blamed();
CREATE TABLE t (id int);
CREATE VIEW computed AS SELECT id + 1 AS next FROM t;
SELECT pg_relation_is_updatable('computed'::regclass, false);
SELECT float8send(1.5), textsend('ab'), array_send(ARRAY[1]), vector_send('[1,2]'), int4send(NULL);
DROP RULE IF EXISTS old ON t;
DROP COLLATION IF EXISTS natural_order CASCADE;
