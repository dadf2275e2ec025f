-- A domain is the type of columns, casts, results of functions and choices among them, but not of an operator's result.
CREATE DOMAIN pos AS int CHECK (VALUE > 0);
CREATE DOMAIN code AS varchar(3) NOT NULL DEFAULT 'abc';
CREATE DOMAIN small AS pos CHECK (VALUE < 10);
CREATE TABLE d (id int, p pos, c code, s small, a pos[]);
INSERT INTO d VALUES (1, 1, 'x', 2, '{1,2}');
CREATE FUNCTION one() RETURNS pos LANGUAGE sql AS 'SELECT 1';
SELECT pg_typeof(p), pg_typeof(d.c), pg_typeof(s), pg_typeof(a), pg_typeof(id) FROM d;
SELECT pg_typeof(1::pos), pg_typeof(p + 1), pg_typeof(p::int), pg_typeof(one()), pg_typeof('{1}'::pos[]) FROM d;
SELECT pg_typeof(coalesce(p, p)), pg_typeof(coalesce(p, s)), pg_typeof(coalesce(p, NULL)), pg_typeof(greatest(p, 2::pos)) FROM d;
SELECT pg_typeof(CASE WHEN true THEN p ELSE one() END), pg_typeof(CASE WHEN true THEN p END), pg_typeof(nullif(p, 2)) FROM d;
SELECT pg_typeof((SELECT p FROM d)), pg_typeof(max(p)), pg_typeof((SELECT max(p) FROM d)) FROM d;
SELECT (SELECT pg_typeof(p)), (SELECT pg_typeof(p) FROM (SELECT 1 AS p) s) FROM d;
SELECT pg_typeof(x), pg_typeof(y) FROM (SELECT p, p FROM d UNION SELECT p, id FROM d ORDER BY 1) u(x, y);
SELECT pg_typeof(x), pg_typeof(y) FROM (VALUES (1::pos, 1::pos), (2::pos, 2)) v(x, y);
WITH RECURSIVE r(x, y) AS (SELECT p, p FROM d UNION SELECT x, y FROM r) SELECT pg_typeof(x), pg_typeof(y) FROM r;
SELECT pg_typeof(p), pg_typeof(l.c) FROM d JOIN d l USING (p);
SELECT pg_typeof(p), count(*) FROM d GROUP BY p;
SELECT pg_typeof((-1)::pos);

CREATE VIEW v AS SELECT *, 'y'::code AS made, p + 1 AS next FROM d;
CREATE VIEW above AS WITH w AS (SELECT * FROM v) SELECT made, w.p FROM w;
CREATE TABLE t AS SELECT * FROM v;
CREATE TABLE alike (LIKE v);
CREATE MATERIALIZED VIEW m AS SELECT r.c, r.p FROM d LEFT JOIN d r ON false;
REFRESH MATERIALIZED VIEW m;
SELECT * FROM m;
SELECT relname, attname, format_type(atttypid, atttypmod) FROM pg_attribute JOIN pg_class c ON c.oid = attrelid
WHERE relname IN ('v', 'above', 't', 'alike', 'm') AND attnum > 0 ORDER BY relname, attnum;
SELECT column_name, data_type, domain_name, character_maximum_length FROM information_schema.columns
WHERE table_name = 'above' ORDER BY ordinal_position;
INSERT INTO t (p) VALUES (-1);
INSERT INTO t (made) VALUES ('long');
INSERT INTO t (next) VALUES (-1) RETURNING c, made;
UPDATE v SET id = id RETURNING pg_typeof(p), c;
UPDATE d SET id = id WHERE id = 1 RETURNING pg_typeof(p);
ALTER DOMAIN pos RENAME TO positive;
SELECT pg_typeof(p) FROM above LIMIT 1;
DROP DOMAIN code;
SET client_min_messages = warning;
DROP DOMAIN code CASCADE;
SELECT relname FROM pg_class WHERE relname IN ('v', 'above', 't', 'alike', 'm') ORDER BY 1;
SELECT * FROM t ORDER BY next;

-- A check that reads a setting runs for each execution.
CREATE DOMAIN mine AS text CHECK (VALUE = current_setting('app.name'));
SET app.name = 'a';
SELECT 'a'::mine;
SELECT 'a'::mine;
SELECT 'a'::mine;
SET app.name = 'b';
SELECT 'a'::mine;
CREATE DOMAIN past AS timestamptz CHECK (VALUE <= now());
CREATE TABLE generated (t timestamptz, g timestamptz GENERATED ALWAYS AS (t::past) STORED);
INSERT INTO generated VALUES ('2020-01-01');
INSERT INTO generated VALUES ('3020-01-01');

-- A column that USING merges has a domain only if both sides have it.
SELECT pg_typeof(p), pg_typeof(d.p) FROM d LEFT JOIN (SELECT 1 AS p) z USING (p);
SELECT pg_typeof(p) FROM (SELECT * FROM d JOIN (SELECT 1 AS p) z USING (p)) s;
SELECT pg_typeof(p) FROM d FULL JOIN d e USING (p) JOIN d f USING (p);
CREATE TABLE merged (a, b) AS SELECT * FROM (SELECT 1.6 AS p) n, (SELECT p FROM d) l JOIN (SELECT p FROM d) r USING (p);
SELECT a, pg_typeof(a), pg_typeof(b) FROM merged;
CREATE VIEW one_sided AS SELECT p, count(*) FROM d JOIN (SELECT 1 AS p) z USING (p) GROUP BY p;
ALTER TABLE d RENAME p TO q;
SELECT pg_typeof(p), * FROM one_sided;
CREATE DOMAIN zoned AS int CHECK (current_setting('TimeZone') <> '');
CREATE TABLE also_generated (a int, b int GENERATED ALWAYS AS (a::zoned) STORED);
CREATE DOMAIN required AS text NOT NULL;
CREATE TABLE people (id int, name required);
INSERT INTO people VALUES (1, 'a');
CREATE VIEW padded AS SELECT id, name FROM generate_series(1, 2) id LEFT JOIN people USING (id);
CREATE TABLE copied (LIKE padded);
INSERT INTO copied SELECT * FROM padded;
INSERT INTO copied SELECT id, name::text FROM padded;
INSERT INTO copied (id) SELECT id FROM padded;
SELECT * FROM copied ORDER BY id;
