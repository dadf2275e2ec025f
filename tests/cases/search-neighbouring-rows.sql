-- Searches with window functions that read other rows of the result, and with set-returning functions.
CREATE TABLE points (id int PRIMARY KEY, tokens int, tags text[], v vector(2));
INSERT INTO points
SELECT g, g % 7, CASE WHEN g % 5 = 0 THEN '{}' WHEN g % 7 > 0 THEN ARRAY['a' || g, 'b' || g] END, ARRAY[g, 0] FROM generate_series(1, 900) g;
CREATE INDEX ON points USING hnsw (v vector_l2_ops);
SET enable_seqscan = off;
SET hnsw.ef_search = 1000;
SELECT id, lead(v <-> '[50.25,0]') OVER (ORDER BY v <-> '[50.25,0]') - (v <-> '[50.25,0]') FROM points ORDER BY v <-> '[50.25,0]' LIMIT 3;
SELECT id, lead(id, 3, -1) OVER w, lag(id, 2, -1) OVER w, first_value(id) OVER w, rank() OVER w
FROM points WINDOW w AS (ORDER BY v <-> '[70.25,0]') ORDER BY v <-> '[70.25,0]' LIMIT 3 OFFSET 1;
SELECT id, lag(id, -2) OVER w, lead(id, -1) OVER w, lead(id, tokens) OVER w FROM points WINDOW w AS (ORDER BY v <-> '[70.25,0]') ORDER BY v <-> '[70.25,0]' LIMIT 3;
SELECT id, sum(tokens) OVER (w ROWS UNBOUNDED PRECEDING), sum(tokens) FILTER (WHERE id > 90) OVER (w ROWS BETWEEN 1 PRECEDING AND 2 FOLLOWING),
       last_value(id) OVER (w ROWS BETWEEN CURRENT ROW AND 4 FOLLOWING)
FROM points WINDOW w AS (ORDER BY v <-> '[90.25,0]') ORDER BY v <-> '[90.25,0]' LIMIT 3;
SELECT * FROM (SELECT id, row_number() OVER w AS n, lead(id, 2) OVER w FROM points WINDOW w AS (ORDER BY v <-> '[30.25,0]')) s WHERE n <= 2;
-- These read rows that no constant bounds.
SELECT count(*) OVER w FROM points WINDOW w AS (ORDER BY v <-> '[30.5,0]') ORDER BY v <-> '[30.5,0]' LIMIT 1;
SELECT id, count(*) OVER (w ROWS BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING) > 800, ntile(400) OVER (w ROWS CURRENT ROW), cume_dist() OVER w < 0.01
FROM points WINDOW w AS (ORDER BY v <-> '[30.25,0]') ORDER BY v <-> '[30.25,0]' LIMIT 3;
-- A row may give several items or none.
SELECT id, unnest(tags) FROM points ORDER BY v <-> '[50.25,0]', 2 LIMIT 5;
SELECT id, unnest(tags) FROM points ORDER BY v <-> '[50.25,0]' LIMIT 5 OFFSET 1;
SELECT id, generate_series(1, (id % 100 = 0)::int) FROM points ORDER BY v <-> '[50.25,0]' LIMIT 3;
SELECT id, unnest(tags) AS tag FROM points ORDER BY tag, v <-> '[50.25,0]' LIMIT 2;
SELECT id, unnest(tags) FROM points ORDER BY id DESC LIMIT 5;
-- These frames are Quiver's own, and look ahead too.
SELECT id, first_value(id) OVER (w ROWS BETWEEN 1 + 1 FOLLOWING AND 2 + 2 FOLLOWING), first_value(id) OVER (w RANGE BETWEEN 2 FOLLOWING AND 9 FOLLOWING),
       first_value(id) OVER (w ROWS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING EXCLUDE CURRENT ROW)
FROM points WINDOW w AS (ORDER BY v <-> '[30.25,0]') ORDER BY v <-> '[30.25,0]' LIMIT 1;
-- Rows that tie with the last one of a page have their values too.
CREATE TABLE names AS SELECT g AS id, 'n' || g AS name FROM generate_series(900, 1, -1) g;
SELECT lead(id) OVER w IS NOT NULL, count(*) OVER (w ROWS BETWEEN CURRENT ROW AND 20 FOLLOWING), (SELECT name FROM names WHERE names.id = points.id) > ''
FROM points WINDOW w AS (ORDER BY tokens) ORDER BY tokens LIMIT 4;
-- A query vector fails only if a row needs it.
CREATE FUNCTION parsed(s text) RETURNS vector LANGUAGE plpgsql STABLE AS 'BEGIN RETURN s::vector; END';
SELECT (SELECT count(*) FROM points WHERE s <> 'bad' AND v <-> parsed(s) < 2), (SELECT min(CASE WHEN s <> 'bad' THEN v <-> parsed(s) END) FROM points),
       (SELECT id FROM points WHERE id = n ORDER BY v <-> parsed(s) LIMIT 1)
FROM (VALUES (1, '[1,0]'), (-1, 'bad')) q (n, s);
SELECT (SELECT id FROM points ORDER BY v <-> parsed(s) LIMIT 1) FROM (VALUES ('bad')) q (s);
