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
