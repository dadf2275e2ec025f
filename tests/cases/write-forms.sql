CREATE TYPE size AS (width int, units text[]);
CREATE TABLE parts (id int GENERATED ALWAYS AS IDENTITY, n int DEFAULT 9, name text, list int[], size size);
INSERT INTO parts (name, n, list) VALUES (unnest(ARRAY['a', 'b']), DEFAULT, '{1}') RETURNING *;
INSERT INTO parts (n) VALUES (generate_series(1, 2)), (3);
ALTER TABLE parts ALTER id RESTART 10;
INSERT INTO parts (id, n) OVERRIDING USER VALUE SELECT 70, 1 RETURNING *;
INSERT INTO parts (list[1], n, list[2], size.units) SELECT g, 2.0, g + 1, '{mm}' FROM generate_series(1, 2) g RETURNING *;
INSERT INTO parts (list[1], n) SELECT 1;
UPDATE parts SET (list, n, name) = ROW(NULL, s.*) FROM (SELECT 5 AS x, 'five' AS y) s WHERE id = 1 RETURNING parts.*;
UPDATE parts SET (n, name) = 1;
COPY (DELETE FROM parts WHERE id = 1 RETURNING id, name) TO STDOUT (FORMAT csv, HEADER);
COPY (WITH gone AS (DELETE FROM parts WHERE id = 2 RETURNING *) SELECT name FROM gone) TO STDOUT;
COPY (INSERT INTO parts (id) OVERRIDING SYSTEM VALUE VALUES (40) RETURNING id) TO STDOUT;
COPY (DELETE FROM parts) TO STDOUT;
SELECT count(*) FROM parts;
-- The target of ON CONFLICT.
CREATE TABLE tags (name text, owner int, rank int); INSERT INTO tags VALUES ('x', 1, 9);
CREATE UNIQUE INDEX ON tags (lower(name) COLLATE "C" text_pattern_ops, owner) WHERE rank > 2;
INSERT INTO tags AS t VALUES ('X', 1, 9) ON CONFLICT (owner, lower(t.name), lower(name)) WHERE t.rank > 5
  DO UPDATE SET (name, owner, rank) = ROW(excluded.*) RETURNING *;
INSERT INTO tags VALUES ('x', 1, 9) ON CONFLICT (lower(name) COLLATE "C" pg_catalog.text_pattern_ops, owner int4_ops) WHERE rank = 3 DO NOTHING;
INSERT INTO tags VALUES ('x', 1, 9) ON CONFLICT (lower(name) text_ops, owner) WHERE rank > 2 DO NOTHING;
INSERT INTO tags VALUES ('x', 1, 9) ON CONFLICT (lower(name), owner) WHERE rank > 1 DO NOTHING;
INSERT INTO tags VALUES ('x', 1, 9) ON CONFLICT (lower(name), owner DESC) WHERE rank > 2 DO NOTHING;
INSERT INTO tags VALUES ('x', 1, 9) ON CONFLICT (missing) DO NOTHING;
-- A read-only transaction can write only to temporary tables.
CREATE TEMP TABLE notes (id serial PRIMARY KEY, n int);
BEGIN READ ONLY DEFERRABLE; INSERT INTO notes (n) VALUES (1), (2); UPDATE notes SET n = n + 1; DELETE FROM notes WHERE id = 1;
INSERT INTO notes VALUES (2, 0) ON CONFLICT (id) DO UPDATE SET n = notes.n * 2;
COMMIT AND CHAIN; SHOW transaction_deferrable; SELECT * FROM notes; ROLLBACK;
BEGIN; SELECT 1; SET TRANSACTION READ ONLY; SAVEPOINT s;
WITH gone AS (DELETE FROM parts RETURNING n) INSERT INTO notes (n) SELECT n FROM gone; ROLLBACK TO s;
COPY (DELETE FROM parts RETURNING id) TO STDOUT; ROLLBACK;
PREPARE half (numeric) AS SELECT $1 / 2; EXECUTE half(true);
PREPARE prune (int) AS DELETE FROM parts WHERE id = $1;
EXPLAIN EXECUTE prune(10) \g /dev/null
EXPLAIN (ANALYZE, COSTS OFF) EXECUTE prune(40) \g /dev/null
SELECT id FROM parts ORDER BY id;
BEGIN READ ONLY; EXPLAIN ANALYZE EXECUTE prune(10); ROLLBACK;
CREATE PROCEDURE measure(INOUT s size) LANGUAGE sql AS $$ SELECT ROW(3, ARRAY['m']) $$; CALL measure(NULL); CALL lower('A'); CALL lower(1, 2);
