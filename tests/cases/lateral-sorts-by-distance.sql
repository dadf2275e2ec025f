-- Subqueries that sort a few rows by their distance from the outer row, where no search applies.
CREATE EXTENSION IF NOT EXISTS vector;
CREATE TABLE items (id int PRIMARY KEY, doc int, v vector(2));
CREATE TABLE docs (id int PRIMARY KEY, boost float8);
CREATE TABLE people (id int PRIMARY KEY, taste vector(2));
INSERT INTO items SELECT i, i / 10, CASE WHEN i % 97 > 0 THEN ARRAY[i % 41 + i / 1e4, i % 17]::vector END FROM generate_series(1, 3000) i;
INSERT INTO docs SELECT i, i % 3 FROM generate_series(0, 300) i;
INSERT INTO people SELECT i, CASE WHEN i % 50 <> 1 THEN ARRAY[i % 37, i % 13 + 0.3]::vector END FROM generate_series(1, 280) i;
CREATE INDEX ON items (doc);
PREPARE boosted (float8) AS SELECT count(*), sum(p.id * x.id) FROM people p, LATERAL (
  SELECT i.id FROM items i JOIN docs d ON d.id = i.doc WHERE d.id = p.id ORDER BY (v <-> taste) + $1 * i.id + boost, i.id LIMIT 3) x;
EXECUTE boosted(0.5);
EXECUTE boosted(-2);
EXECUTE boosted(0.5);
SELECT sum(round((SELECT min(v <-> taste) FROM items WHERE id IN (10, 20, 97)) * 100)) FROM people;
SELECT sum(p.id * x.id) FROM people p, LATERAL (
  SELECT id FROM items WHERE id = ANY (ARRAY[p.id, p.id + 100, p.id + 200]) ORDER BY v <-> taste, id LIMIT 1) x;
SELECT sum(p.id * x.doc) FROM people p, LATERAL (
  SELECT doc, min(v <-> taste) AS d FROM items WHERE doc BETWEEN p.id AND p.id + 5 GROUP BY 1 ORDER BY 2, 1 LIMIT 2) x;
PREPARE among (int[], vector) AS SELECT id FROM items WHERE id = ANY ($1) ORDER BY v <-> $2, id LIMIT 2;
EXECUTE among('{1,2,3,97}', '[3,3]');
EXECUTE among('{40,41,97}', '[0,0]');
EXECUTE among('{97,5}', NULL);
EXECUTE among('{}', '[0,0]');
