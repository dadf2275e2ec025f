-- A key of rrf that combines BM25 scores gives no rank to a row without a query word. The answers are model-labelled, as PostgreSQL has no BM25.
CREATE TABLE notes (id int PRIMARY KEY, book int, title text, body text, v vector(2));
INSERT INTO notes SELECT i, i % 10, 'title' || i, 'word' || i, ARRAY[i, 0] FROM generate_series(1, 300) i;
UPDATE notes SET title = 'rare' WHERE id = 200;
UPDATE notes SET body = 'rare' WHERE id = 250;
UPDATE notes SET title = NULL, body = 'rare pad' WHERE id = 280;
CREATE INDEX ON notes USING bm25 (title) WITH (text_config = 'simple');
CREATE INDEX ON notes USING bm25 (body) WITH (text_config = 'simple');
CREATE INDEX ON notes USING hnsw (v vector_l2_ops);
VACUUM notes;
CREATE TABLE books AS SELECT i AS id FROM generate_series(0, 8) i;
PREPARE weighted(text) AS SELECT id FROM notes ORDER BY rrf(2 * (title <@> $1) + (body <@> $1), v <-> '[0,0]'), id LIMIT 5;
EXECUTE weighted('rare');
EXECUTE weighted('absent');
EXECUTE weighted('rare');
SELECT id FROM notes ORDER BY rrf(2 * coalesce(title <@> 'rare', 0) + coalesce(body <@> 'rare', 0), v <-> '[0,0]'), id LIMIT 6;
SELECT id FROM notes ORDER BY rrf(least(title <@> 'rare', (body <@> 'rare') / 2), v <-> '[0,0]'), id LIMIT 6;
SELECT id FROM (SELECT id, v, -(body <@> 'rare') AS score FROM notes) n ORDER BY rrf(-score, v <-> '[0,0]'), id LIMIT 4;
SELECT n.id FROM notes n JOIN books b ON b.id = book ORDER BY rrf(2 * (title <@> 'rare') + (body <@> 'rare'), v <-> '[0,0]'), n.id LIMIT 4;
-- Rows without a rank still fill the result.
SELECT id FROM notes ORDER BY rrf(2 * (title <@> 'rare') + (body <@> 'rare')), id LIMIT 4;
SELECT count(*) FROM (SELECT rrf(2 * (title <@> 'rare') + (body <@> 'rare')) AS score FROM notes) n WHERE score < 0;
-- Zero is an ordinary value of any other key.
SELECT count(*) FROM (SELECT rrf((body <@> 'rare') + book) AS score FROM notes) n WHERE score < 0;
