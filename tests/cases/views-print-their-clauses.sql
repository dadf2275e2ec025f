-- pg_get_viewdef prints functions in FROM, locks, frames, implicit casts and special syntax, and each printed text loads again.
CREATE TABLE item (id int PRIMARY KEY, big bigint, name text, code varchar(5), price numeric, weight float8, made timestamptz, due date, tags text[], doc jsonb);
CREATE TABLE part (id int, item_id int);
CREATE FUNCTION pairs(n int) RETURNS TABLE (a int, b text) LANGUAGE sql AS 'SELECT n, ''a''';
CREATE FUNCTION loose() RETURNS SETOF record LANGUAGE sql AS 'SELECT 1, ''a''::text';
CREATE FUNCTION same(text) RETURNS text LANGUAGE sql AS 'SELECT $1';
CREATE VIEW v01 AS SELECT * FROM generate_series(1, 3) i;
CREATE VIEW v02 AS SELECT id, tag, n FROM item, unnest(tags) WITH ORDINALITY x (tag, n) WHERE tag = 'a';
CREATE VIEW v03 AS SELECT key, b, p FROM item CROSS JOIN LATERAL jsonb_each_text(doc) e, pairs(id), loose() r (p int, q text);
CREATE VIEW v04 AS SELECT * FROM ROWS FROM (pairs(1), loose() AS (p int, q text)) WITH ORDINALITY z, unnest(ARRAY['a'], ARRAY[1]) y (m, n);
CREATE VIEW v05 AS SELECT sum(id) OVER (ORDER BY id ROWS 1 PRECEDING EXCLUDE TIES) FROM ONLY item;
CREATE VIEW v06 AS SELECT id FROM item ORDER BY id OFFSET 1 FETCH FIRST 2 ROWS WITH TIES;
CREATE VIEW v07 AS SELECT id FROM item FETCH FIRST ROW ONLY FOR UPDATE SKIP LOCKED;
CREATE VIEW v08 AS SELECT big FROM item JOIN part USING (id) AS x FOR KEY SHARE OF item NOWAIT;
CREATE VIEW v09 AS SELECT id FROM item x TABLESAMPLE SYSTEM (10) REPEATABLE (2);
CREATE VIEW v10 AS SELECT id, name FROM item GROUP BY DISTINCT ROLLUP (id, (name, code)), GROUPING SETS ((id), ());
CREATE VIEW v11 AS SELECT extract(year FROM made) AS a, made AT TIME ZONE 'UTC' AS b, made - interval '90 minutes' AS c, date '2020-01-01' AS d, trim(name) AS e, substring(name FROM 1 FOR 2) AS f, position('a' IN name) AS g, floor(id) AS h, date_trunc('day', due) AS i FROM item;
CREATE VIEW v12 AS SELECT CASE code WHEN 'a' THEN 1 ELSE price END AS a, CASE WHEN id > 1 THEN 1 END AS b, coalesce(big, 0) AS c, nullif(code, '') AS d, NULL AS e, same('a') AS f, id * weight AS g, to_jsonb(item) AS h FROM item;
CREATE VIEW v13 AS SELECT id FROM item WHERE 'a' = ANY (tags) AND id = ANY ('{1,2}') AND id > ALL (SELECT id FROM part) AND name IS NOT DISTINCT FROM 'a' AND id IN (1);
CREATE VIEW v14 AS SELECT * FROM (VALUES (1, 'a'), (NULL, NULL)) v (a, b);
CREATE VIEW v15 AS WITH RECURSIVE r AS (SELECT id, name FROM item UNION ALL SELECT id + 1, name FROM r WHERE name = 'a') SELECT * FROM r;
CREATE VIEW v16 AS SELECT id, ARRAY(SELECT id FROM part) AS parts FROM item WHERE id IN (SELECT big FROM item) ORDER BY id::text;
SELECT pg_get_viewdef(oid, true) || E'\n' || pg_get_viewdef(oid) FROM pg_class WHERE relname ~ '^v\d\d$' ORDER BY relname;
SELECT format('CREATE VIEW %s_again AS %s', relname, pg_get_viewdef(oid, true)) FROM pg_class WHERE relname ~ '^v\d\d$' \gexec
SELECT count(*) FROM pg_class WHERE relname ~ '^v\d\d$' AND pg_get_viewdef(oid) = pg_get_viewdef((relname || '_again')::regclass);
-- In the first ON, the name still means the outer table.
INSERT INTO item (id) VALUES (1), (2);
INSERT INTO part VALUES (1, 1);
CREATE VIEW outer_name AS SELECT id, (SELECT count(*) FROM part a JOIN part b ON b.item_id = item.id CROSS JOIN item) AS n FROM item ORDER BY id;
SELECT pg_get_viewdef('outer_name') \gexec
