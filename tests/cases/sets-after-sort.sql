-- The rows are sorted first, and the items of each row stay together and in their order.
CREATE TABLE t (id int, k int, tags text[]);
INSERT INTO t SELECT g, g % 2, ARRAY['z' || g, 'a' || g, 'm' || g] FROM generate_series(1, 3000) g;
SELECT unnest(tags) FROM t ORDER BY id DESC LIMIT 4 OFFSET 4001;
SELECT id, unnest(tags), generate_series(4, 1, -1) FROM t ORDER BY k, id LIMIT 6;
SELECT generate_series(generate_series(3, 2, -1), 1, -1) FROM t ORDER BY id LIMIT 6;
SELECT count(DISTINCT id), string_agg(left(tag, 1), '') FROM (SELECT id, unnest(tags) AS tag FROM t ORDER BY k LIMIT 6) s;
SELECT count(DISTINCT id), string_agg(left(tag, 1), '') FROM (SELECT id, unnest(tags) AS tag FROM t ORDER BY random() LIMIT 6) s;
SELECT k, unnest(ARRAY[max(id), min(id)]), row_number() OVER () > 0 FROM t GROUP BY k ORDER BY count(*), k DESC LIMIT 3;
SELECT unnest(tags) FROM t ORDER BY 1 LIMIT 2;
SELECT id, ARRAY(SELECT unnest(u.tags) FROM t u WHERE u.id <= t.id ORDER BY u.id DESC) FROM t WHERE id < 3 ORDER BY id;
-- A limit ends a huge series, whether an index, a sort or a search finds the first rows. The first sets are empty.
CREATE TABLE u (id int PRIMARY KEY, n bigint, f float8, v vector(2));
INSERT INTO u SELECT g, CASE WHEN g > 20 THEN g WHEN g > 10 THEN 0 END, CASE g WHEN 30 THEN '-0'::float8 WHEN 29 THEN 0 ELSE 1 END, ARRAY[g, 0] FROM generate_series(1, 300) g;
SELECT id, generate_series(1, n * 10000000000) FROM u ORDER BY id LIMIT 2;
SELECT id, generate_series(1, n * 10000000000) FROM u ORDER BY id DESC LIMIT 2 OFFSET 20000;
SELECT id, generate_series(1, n * 10000000000) FROM u ORDER BY f, id LIMIT 1;
SELECT id, generate_series(1, n * 10000000000), unnest(CASE id WHEN 7 THEN ARRAY['a', 'b'] END) FROM u ORDER BY id + 1 LIMIT 3;
SELECT id, generate_series(25, generate_series(n, n * 10000000000, 10000000000)) FROM u ORDER BY id LIMIT 2;
SELECT id, generate_series(1, n * 10000000000 + (random() * 0.1)::int) FROM u ORDER BY id LIMIT 2;
SELECT * FROM (SELECT id, generate_series(1, n * 10000000000) FROM u ORDER BY n DESC) s WHERE id < 295 LIMIT 2;
SELECT id, generate_series(1, n * 10000000000) FROM u ORDER BY v <-> '[3.25,0]' LIMIT 2;
CREATE INDEX ON u USING hnsw (v vector_l2_ops);
SELECT id, generate_series(1, n * 10000000000) FROM u ORDER BY v <-> '[50.25,0]' LIMIT 2;
SELECT id, generate_series(1, n * 10000000000) FROM u ORDER BY v <-> '[3.25,0]' LIMIT 2 OFFSET 1;
BEGIN;
DECLARE c CURSOR FOR SELECT id, generate_series(1, n * 10000000000) FROM u ORDER BY id;
FETCH 2 FROM c;
COMMIT;
-- The operators above may rely on the order of the items.
SELECT id, generate_series(1, n / 100) FROM u ORDER BY id DESC FETCH FIRST 4 ROWS WITH TIES;
SELECT g, generate_series(1, 2) FROM (VALUES (1), (1), (2)) v (g) ORDER BY g, 1, v.g DESC FETCH FIRST 1 ROW WITH TIES;
SELECT count(*) FROM ((SELECT g, unnest(ARRAY[generate_series(1, 2), 3]) FROM (VALUES (1), (1), (2)) v (g) ORDER BY g, g) FETCH FIRST 1 ROW WITH TIES) s;
SELECT k, count(*) OVER (PARTITION BY k) FROM (SELECT 1000 - id AS k, generate_series(1, n / 100) FROM u ORDER BY 1 LIMIT 4) s ORDER BY k;
-- The sort key has the name of another column, the series are in a union, and a cached plan gets other bounds and pages.
SELECT a.id, b.id, generate_series(1, a.n / 100) FROM u a JOIN u b ON b.id = 301 - a.id ORDER BY b.id LIMIT 4;
(SELECT id, generate_series(1, n * 10000000000) FROM u ORDER BY id LIMIT 2) UNION ALL (SELECT id, generate_series(1, n * 10000000000) FROM u ORDER BY id DESC LIMIT 1) ORDER BY 1 DESC, 2;
PREPARE page(bigint, int, int) AS SELECT id, generate_series($1, n) FROM u ORDER BY id LIMIT $2 OFFSET $3;
EXECUTE page(21, 2, 0);
EXECUTE page(299, 2, 0);
EXECUTE page(100, 2, 0);
EXECUTE page(100, 3, 2);
