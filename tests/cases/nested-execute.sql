-- EXECUTE of a prepared statement inside CREATE TABLE AS and inside a query string, and what else pgTAP needs of routines.
CREATE TABLE t (id int, name text);
INSERT INTO t VALUES (1, 'a'), (2, 'b'), (3, '$1');
PREPARE ids AS SELECT id FROM t ORDER BY id;
PREPARE after (int, text) AS SELECT id, $2 AS tag, '$1' AS kept FROM t WHERE id > $1 AND id <> $1 * 2;
PREPARE wipe AS DELETE FROM t WHERE id = 3;
CREATE TABLE one AS EXECUTE ids;
CREATE TABLE two (n) AS EXECUTE after (2 - 1, 'it''s');
CREATE TABLE three AS EXECUTE after (0, NULL) WITH NO DATA;
SELECT (SELECT count(*) FROM one), (SELECT count(*) FROM three), n, tag, kept FROM two;
CREATE TABLE four AS EXECUTE absent;
CREATE TABLE four AS EXECUTE after (1);
CREATE TABLE four AS EXECUTE wipe;
CREATE FUNCTION total(have refcursor) RETURNS int LANGUAGE plpgsql AS $$
  DECLARE row record; sum int = 0;
  BEGIN LOOP FETCH have INTO row; EXIT WHEN NOT FOUND; sum = sum + row.id; END LOOP; RETURN sum; END $$;
CREATE FUNCTION total(text) RETURNS int LANGUAGE plpgsql AS $$
  DECLARE have refcursor; BEGIN OPEN have FOR EXECUTE $1; RETURN total(have); END $$;
SELECT total('EXECUTE ids'), total('EXECUTE after(1, ''x'')'), total('SELECT 7 AS id');
DO $$ BEGIN EXECUTE 'EXECUTE wipe'; END $$;
SELECT total('EXECUTE ids');
CREATE FUNCTION copied(int[]) RETURNS bigint LANGUAGE plpgsql AS $$
  BEGIN CREATE TEMP TABLE items AS SELECT $1[i] AS item FROM generate_series(1, 2) i; RETURN (SELECT sum(item) FROM items); END $$;
SELECT copied(ARRAY[4, 5, 6]);
SELECT (jsonb_populate_recordset(NULL::t, '[{"id": 5}, {"name": "x"}]')).*;
SELECT json_populate_recordset(NULL::t, '[{"id": 5, "name": "y"}]');
SET timezone = 'Asia/Tokyo';
SELECT array_to_string(ARRAY['int4'::regtype, 'text'], ','), quote_literal('int4'::regtype), quote_nullable('2020-01-01 00:00Z'::timestamptz);
SELECT array_to_string(ARRAY['2020-01-01 00:00Z'::timestamptz], ','), quote_literal(true), quote_literal('a '::char(3)), quote_nullable(NULL::int);
SELECT timeofday() ~ '^\w{3} \w{3} \d\d \d\d:\d\d:\d\d\.\d{6} \d{4} JST$';
PREPARE whole (char(3), bit(3)) AS SELECT $1 AS a, $2 AS b;
CREATE TABLE five AS EXECUTE whole ('abc', '101');
SELECT * FROM five;
CREATE FUNCTION kind(c refcursor, n int) RETURNS text LANGUAGE plpgsql AS $$ BEGIN RETURN 'cursor'; END $$;
CREATE FUNCTION kind(c text, n text) RETURNS text LANGUAGE plpgsql AS $$ BEGIN RETURN 'text'; END $$;
SELECT kind('c', 1), kind('c', 'd');
