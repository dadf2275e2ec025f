-- Pages by a weighted sum of BM25 scores do not overlap among the rows without a query word. The answers are model-labelled, as PostgreSQL has no BM25.
CREATE TABLE notes (id int PRIMARY KEY, title text, body text);
INSERT INTO notes SELECT i * 37 % 101, CASE WHEN i % 20 > 0 THEN 'title' || i END, CASE WHEN i % 30 = 0 THEN 'rare' ELSE 'word' || i END FROM generate_series(1, 100) i;
CREATE INDEX ON notes USING bm25 (title) WITH (text_config = 'simple');
CREATE INDEX ON notes USING bm25 (body) WITH (text_config = 'simple');
CREATE TABLE seen (id int);
DO $$ BEGIN
    FOR page IN 0..6 LOOP
        EXECUTE 'INSERT INTO seen SELECT id FROM notes ORDER BY 2 * (title <@> ''rare'') + (body <@> ''rare'') LIMIT 15 OFFSET ' || 15 * page;
    END LOOP;
END $$;
SELECT count(*), count(DISTINCT id) FROM seen;
SELECT body FROM notes ORDER BY 2 * (title <@> 'rare') + (body <@> 'rare') LIMIT 2;
-- A NULL text makes the sum NULL, which comes last.
SELECT title IS NULL AS is_null FROM notes ORDER BY 2 * (title <@> 'rare') + (body <@> 'rare') LIMIT 15 OFFSET 94;
