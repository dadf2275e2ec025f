-- row_number() OVER () counts the rows of a search in their order, and a cast in FROM can name the query.
CREATE TABLE points (id int PRIMARY KEY, v vector(2));
INSERT INTO points SELECT g, ARRAY[g, 0] FROM generate_series(1, 2000) g;
CREATE INDEX ON points USING hnsw (v vector_l2_ops);
SET enable_seqscan = off;
SELECT id, row_number() OVER () FROM points ORDER BY v <-> '[50.25,0]' LIMIT 3;
SELECT id, row_number() OVER () FROM points ORDER BY v <-> '[70.25,0]' LIMIT 3 OFFSET 2;
SELECT id, 1.0 / (60 + row_number() OVER ()), row_number() OVER () FROM points WHERE id % 2 = 0 ORDER BY v <-> '[90.5,0]' LIMIT 2;
SELECT id, v <-> '[10.25,0]' AS distance, row_number() OVER () AS rank FROM points ORDER BY distance LIMIT 2;
SELECT id, row_number() OVER () FROM points ORDER BY v <-> '[10.25,0]' DESC LIMIT 2;
SELECT id FROM points, CAST('[30.25,0]' AS vector) q ORDER BY v <-> q LIMIT 2;
CREATE VIEW special AS
SELECT * FROM CAST(1 + 2 AS int) a, extract(year FROM date '2020-01-01') AS b, trim(BOTH 'x' FROM 'xax') c (trimmed), nullif(1, 2) d;
SELECT * FROM special;
