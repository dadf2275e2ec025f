-- A sum of BM25 scores whose weights come from subqueries. The answers are model-labelled, as PostgreSQL has no BM25.
CREATE TABLE notes (id int PRIMARY KEY, title text, body text);
INSERT INTO notes SELECT i, CASE i WHEN 70 THEN 'rare' ELSE 'title' || i END, CASE i WHEN 80 THEN 'rare' ELSE 'word' || i END FROM generate_series(1, 100) i;
CREATE INDEX ON notes USING bm25 (title) WITH (text_config = 'simple');
CREATE INDEX ON notes USING bm25 (body) WITH (text_config = 'simple');
CREATE TABLE weights (id int, weight float8);
INSERT INTO weights VALUES (1, 2), (2, 0.5), (3, -1), (4, 0);
PREPARE best(int) AS SELECT id FROM notes ORDER BY (SELECT weight FROM weights WHERE id = $1) * (title <@> 'rare') + (body <@> 'rare'), id LIMIT 2;
EXECUTE best(1);
EXECUTE best(2);
EXECUTE best(3);
EXECUTE best(4);
EXECUTE best(5);
SELECT id FROM notes ORDER BY (title <@> 'rare') * (SELECT weight FROM weights WHERE id = 1) + (body <@> 'rare') LIMIT 2;
SELECT id FROM notes ORDER BY (SELECT weight FROM weights WHERE id = 3) * ((title <@> 'rare') + 2 * (body <@> 'rare')) LIMIT 5 OFFSET 98;
CREATE FUNCTION plan_has(part text, query text) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE line text;
BEGIN
    FOR line IN EXECUTE 'EXPLAIN ' || query LOOP
        IF strpos(line, part) > 0 THEN RETURN true; END IF;
    END LOOP;
    RETURN false;
END $$;
SELECT plan_has('index=notes_title_idx', $q$ SELECT id FROM notes ORDER BY (SELECT 2.0::float8) * (title <@> 'rare') + (body <@> 'rare') LIMIT 5 $q$);
SELECT plan_has('a positive factor', $q$ SELECT id FROM notes ORDER BY id * (title <@> 'rare') + (body <@> 'rare') LIMIT 5 $q$);
