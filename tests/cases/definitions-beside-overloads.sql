-- A user's overload of a built-in function does not keep definitions from calling the built-in one.
CREATE TABLE t (id int, m numeric, f float8, u uuid, name text);
INSERT INTO t VALUES (1, 1.25, 2.55, NULL, 'Ab');
CREATE FUNCTION round(float8, int) RETURNS numeric LANGUAGE sql IMMUTABLE AS 'SELECT round($1::numeric, $2) + 100';
CREATE FUNCTION lower(int) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT -$1';
CREATE FUNCTION later(uuid, uuid) RETURNS uuid LANGUAGE sql IMMUTABLE AS 'SELECT greatest($1, $2)';
CREATE AGGREGATE max(uuid) (sfunc = later, stype = uuid);
CREATE VIEW v AS SELECT round(round(m, 1), 1) AS built_in, round(f, 1) AS own, lower((SELECT name FROM t)) AS name, lower(id) AS id FROM t;
CREATE VIEW w AS SELECT max(id) AS id, max(u) AS u FROM t;
CREATE INDEX ON t (lower(name));
ALTER TABLE t ADD CHECK (round(m, 0) < 5);
ALTER TABLE t RENAME m TO amount;
SELECT * FROM v, w;
INSERT INTO t (amount) VALUES (7);
-- Prefix operators in a row stay apart in a stored definition.
CREATE VIEW signs AS SELECT - - id AS a, ~ -id AS b, @ -id AS c, - - 5 AS d, - + - id AS e FROM t;
SELECT * FROM signs;
-- The column definitions of ROWS FROM are shown in a form that can be read again.
CREATE VIEW rows AS SELECT * FROM ROWS FROM (jsonb_to_recordset('[{"k": 1, "Order": "a"}]') AS (k int, "Order" varchar(3)),
    jsonb_to_recordset('[{"l": 2}]') AS (l int)) WITH ORDINALITY x (k, o, l, n);
SELECT * FROM rows;
SELECT pg_get_viewdef('rows') !~ '(k|l)::';
-- A built-in function is shown with its schema while the search path hides it.
CREATE VIEW lowered AS SELECT lower(id::text) AS name FROM t;
CREATE SCHEMA hiding;
CREATE FUNCTION hiding.lower(text) RETURNS text LANGUAGE sql RETURN 'other';
SET search_path = hiding, public;
SELECT pg_get_viewdef('lowered') ~ 'pg_catalog\.lower';
SET search_path = hiding, pg_catalog, public;
SELECT pg_get_viewdef('lowered') ~ 'pg_catalog\.lower';
