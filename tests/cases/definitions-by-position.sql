-- Column aliases of a join and row constructors go by position, and still keep their columns.
CREATE TABLE t (id int, junk int, a int);
CREATE TABLE u (id int, c int, d int);
INSERT INTO t VALUES (1, 5, 10);
INSERT INTO u VALUES (1, 7, 8);
CREATE VIEW joined AS SELECT j.cc, aa FROM (t JOIN u USING (id)) j (i, jj, aa, cc);
CREATE VIEW plain AS SELECT j.d FROM (t JOIN u USING (id)) j;
ALTER TABLE t ADD z int DEFAULT 99;
SELECT * FROM joined;
ALTER TABLE t DROP z;
ALTER TABLE t DROP junk CASCADE;
ALTER TABLE u RENAME c TO e;
ALTER TABLE u RENAME d TO f;
SELECT * FROM joined, plain;
ALTER TABLE u DROP e;
ALTER TABLE u DROP f CASCADE;
SELECT viewname FROM pg_views WHERE schemaname = 'public' ORDER BY 1;
CREATE TYPE pair AS (x int, y int);
CREATE VIEW made AS SELECT (ROW(1, 2)::pair).y, ((3, 4)::t).a;
ALTER TYPE pair ADD ATTRIBUTE z int;
ALTER TABLE t ADD b text;
SELECT * FROM made;
-- A constant that names an object needs no cast.
CREATE SCHEMA far;
CREATE TABLE far.y (id int);
CREATE TYPE far.mood AS ENUM ('calm');
SET search_path = public, far;
CREATE VIEW sized AS
  SELECT pg_total_relation_size('y') >= 0 AS has_size, (regclass 'y')::text AS typed, (ARRAY['y']::regclass[])::text AS listed,
         pg_typeof('calm'::mood) = ANY (ARRAY['mood'::regtype]) AS is_mood;
RESET search_path;
CREATE TABLE y (other int);
SELECT * FROM sized;
ALTER TABLE far.y RENAME TO z;
SELECT * FROM sized;
DROP TABLE far.z;
DROP TABLE far.z CASCADE;
SELECT count(*) FROM pg_views WHERE viewname = 'sized';
-- The row type of a relation cannot take the name of another type.
CREATE TYPE taken AS ENUM ('x');
CREATE TABLE far.taken (id int);
ALTER TABLE far.taken SET SCHEMA public;
ALTER TABLE y RENAME TO taken;
ALTER VIEW made RENAME TO taken;
