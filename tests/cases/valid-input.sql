-- pg_input_is_valid, and other forms that scripts use to check or to write values.
CREATE TYPE mood AS ENUM ('sad', 'happy');
CREATE DOMAIN positive AS int CHECK (VALUE > 0);
CREATE TYPE amount AS (n positive, unit text);
CREATE TABLE raw (id int, value text, type text);
INSERT INTO raw VALUES (1, '42', 'integer'), (2, '4x', 'int'), (3, '99999999999', 'int4'), (4, NULL, 'int'), (5, '2024-02-30', 'date'),
    (6, '[1,2]', 'vector(2)'), (8, '{"a": 1}', 'jsonb'), (9, 'happy', 'mood'), (10, '1', NULL);
SELECT id, pg_input_is_valid(value, type) FROM raw ORDER BY id;
SELECT sum(CASE WHEN pg_input_is_valid(value, 'integer') THEN value::integer END) FROM raw;
SELECT value::int FROM raw WHERE pg_input_is_valid(value, 'integer') AND value::int > 5;
SELECT pg_input_is_valid('abcd', 'varchar(3)'), pg_input_is_valid('12.345', 'numeric(3,1)'), pg_input_is_valid('123.4', 'numeric(3,1)');
SELECT pg_input_is_valid('-1', 'positive'), pg_input_is_valid('{1,2}', 'positive[]'), pg_input_is_valid('(0,kg)', 'amount');
SELECT pg_input_is_valid('raw', 'regclass'), pg_input_is_valid('missing', 'regclass'), pg_catalog.pg_input_is_valid('glad', 'mood');
SELECT pg_input_is_valid('1', 'missing');
SELECT pg_input_is_valid('1', 'int; SELECT 1');
SELECT pg_input_is_valid(1, 'int');
SELECT N'abc  ' = 'abc', pg_typeof(n'abc'), N'it''s' || '.';
-- PREPARE checks the domains of its parameters, whether or not the statement reads them.
PREPARE checked(positive, positive[]) AS SELECT $1;
EXECUTE checked(1, '{2}');
EXECUTE checked(0, '{2}');
EXECUTE checked(1, '{2,-2}');
ALTER DOMAIN positive RENAME TO above_zero;
EXECUTE checked(-1, NULL);
EXECUTE checked(NULL, NULL);
EXECUTE checked(3, NULL);
-- The rows of one INSERT get rising times.
CREATE TABLE message (id int, sent timestamptz DEFAULT clock_timestamp());
INSERT INTO message (id) VALUES (1), (2), (3);
INSERT INTO message (id) SELECT generate_series(4, 40);
SELECT count(DISTINCT sent) > 3, array_agg(id ORDER BY sent, id) = array_agg(id ORDER BY id) FROM message;
-- SHOW in PL/pgSQL.
SET app.tenant = 'north';
CREATE FUNCTION shown() RETURNS text LANGUAGE plpgsql AS $$
DECLARE tenant text; zone record; version int; setting record;
BEGIN
    SHOW app.tenant INTO tenant;
    EXECUTE 'SHOW TIME ZONE' INTO zone;
    SHOW server_version_num INTO version;
    FOR setting IN SHOW ALL LOOP EXIT WHEN setting.name = 'standard_conforming_strings'; END LOOP;
    RETURN concat_ws(' ', tenant, zone."TimeZone" = current_setting('timezone'), version / 10000, setting.setting);
END $$;
SELECT shown();
SET app.tenant = 'south';
SELECT shown();
