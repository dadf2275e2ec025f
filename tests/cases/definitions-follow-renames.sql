-- Definitions keep their meaning when the objects that they name are renamed, moved or get new neighbours.
CREATE TYPE state AS ENUM ('open', 'done');
CREATE TABLE notes (id int PRIMARY KEY, team int, s state DEFAULT 'open', tags text[]);
CREATE TABLE teams (team int, name text);
INSERT INTO notes VALUES (1, 10, 'open', '{a}'), (2, 20, 'done', '{b}');
INSERT INTO teams VALUES (10, 'open');
CREATE VIEW plain AS SELECT * FROM notes WHERE tags[1] = 'a';
CREATE VIEW joined AS SELECT id, name FROM notes NATURAL JOIN teams WHERE s = 'open' AND name = 'open';
CREATE VIEW grouped AS SELECT id, team FROM notes GROUP BY id;
CREATE VIEW whole AS SELECT n AS note FROM notes n;
ALTER TABLE notes RENAME tags TO labels;
ALTER TABLE notes RENAME TO cards;
ALTER TABLE cards RENAME team TO squad;
ALTER TABLE teams ADD id int DEFAULT 7;
ALTER TYPE state RENAME VALUE 'open' TO 'todo';
SELECT pg_get_viewdef('grouped');
SELECT * FROM plain;
SELECT * FROM joined;
SELECT (note).squad FROM whole ORDER BY 1;
UPDATE plain SET tags = '{a,c}', team = 11 RETURNING *;
INSERT INTO cards (id) VALUES (3) RETURNING s;
-- A view that groups by a primary key needs that key.
ALTER TABLE cards DROP CONSTRAINT notes_pkey;
ALTER TABLE cards DROP CONSTRAINT notes_pkey CASCADE;
SELECT viewname FROM pg_views WHERE schemaname = 'public' ORDER BY 1;
-- Views that read each other can be dropped together.
CREATE VIEW above AS SELECT * FROM joined;
DROP VIEW joined, above;
-- A rename that is rolled back leaves the definitions as they were.
BEGIN;
ALTER TABLE cards RENAME labels TO marks;
SELECT tags FROM plain;
ROLLBACK;
SELECT tags FROM plain;
-- A serial column follows its sequence into a renamed schema.
CREATE SCHEMA staging;
CREATE TABLE staging.items (id serial, size int CHECK (size > 0)) PARTITION BY RANGE ((size + 1));
CREATE TABLE staging.small PARTITION OF staging.items FOR VALUES FROM (0) TO (10);
ALTER SCHEMA staging RENAME TO live;
ALTER TABLE live.items RENAME size TO length;
INSERT INTO live.items (length) VALUES (1) RETURNING *;
INSERT INTO live.items (length) VALUES (0);
SELECT column_default FROM information_schema.columns WHERE table_name = 'items' AND column_name = 'id';
-- A policy follows a type and a label.
CREATE POLICY unfinished ON cards USING (s = 'todo'::state);
ALTER TYPE state RENAME VALUE 'todo' TO 'new';
ALTER TYPE state RENAME TO phase;
SELECT qual FROM pg_policies;
-- A function that is created later does not take over a call.
CREATE FUNCTION kind(numeric) RETURNS text LANGUAGE sql AS $$ SELECT 'numeric' $$;
CREATE VIEW kinds AS SELECT kind(1);
CREATE FUNCTION kind(int) RETURNS text LANGUAGE sql AS $$ SELECT 'integer' $$;
ALTER FUNCTION kind(numeric) RENAME TO sort;
SELECT kind FROM kinds;
DROP FUNCTION kind(int);
DROP FUNCTION sort(numeric);
