-- The casts in the keys and conditions of unique indexes decide which rows conflict.
CREATE TABLE t (id int, n int, v varchar(10), c char(4));
CREATE UNIQUE INDEX ON t (id) WHERE id = 1 AND n = ANY (ARRAY[1.6, 3.2]::int[]);
CREATE UNIQUE INDEX ON t (id) WHERE id = 2 AND v = ANY (ARRAY['abcdef']::varchar(3)[]);
CREATE UNIQUE INDEX ON t (id) WHERE id = 3 AND v = ANY (ARRAY[1, 2]::text[]);
CREATE UNIQUE INDEX ON t (id) WHERE id = 4 AND n = ANY (ARRAY[]::int[]);
CREATE UNIQUE INDEX ON t (id) WHERE id = 5 AND v::text = c;
CREATE UNIQUE INDEX ON t (id) WHERE id = 6 AND c = ANY (ARRAY['a ']::text[]);
INSERT INTO t (id, n) VALUES (1, 2), (1, 2);
INSERT INTO t (id, v) VALUES (2, 'abc'), (2, 'abc');
INSERT INTO t (id, v) VALUES (3, '1'), (3, '1');
INSERT INTO t (id, n) VALUES (4, 2), (4, 2);
INSERT INTO t (id, v, c) VALUES (5, 'a ', 'a'), (5, 'a ', 'a');
INSERT INTO t (id, c) VALUES (6, 'a'), (6, 'a');
SELECT id, count(*) FROM t GROUP BY id ORDER BY id;

CREATE SCHEMA s;
CREATE TYPE mood AS ENUM ('z', 'm', 'a');
CREATE TYPE s.mood AS ENUM ('a', 'm', 'z');
CREATE TABLE e (id int, m mood, o s.mood, b bool);
-- pg_dump writes NOT IN like this.
CREATE UNIQUE INDEX ON e (id) WHERE id = 1 AND m <> ALL (ARRAY['m'::public.mood, 'z'::public.mood]);
CREATE UNIQUE INDEX ON e (id) WHERE id = 2 AND CASE WHEN b THEN 'z'::mood ELSE 'a'::mood END < 'm'::mood;
CREATE UNIQUE INDEX ON e (id) WHERE id = 3 AND o < CASE WHEN b THEN 'm'::s.mood ELSE 'a'::s.mood END;
CREATE UNIQUE INDEX ON e ((CASE WHEN b THEN 'z'::mood ELSE 'a'::mood END)) WHERE id = 4;
INSERT INTO e (id, m) VALUES (1, 'a'), (1, 'a');
INSERT INTO e (id, m) VALUES (1, 'z'), (1, 'z');
INSERT INTO e (id, b) VALUES (2, true), (2, true);
INSERT INTO e (id, b) VALUES (2, false), (2, false);
INSERT INTO e (id, o, b) VALUES (3, 'a', true), (3, 'a', true);
INSERT INTO e (id, b) VALUES (4, true), (4, false);
INSERT INTO e (id, b) VALUES (4, true);
ALTER TYPE mood RENAME TO feeling;
ALTER TYPE feeling SET SCHEMA s;
INSERT INTO e (id, m) VALUES (1, 'a'), (1, 'a');
SELECT id, count(*) FROM e GROUP BY id ORDER BY id;
