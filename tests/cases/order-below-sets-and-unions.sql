-- The order of a subquery is kept by set-returning functions, aggregates over joins, UNION ALL and calls with effects.
CREATE TABLE t (id int PRIMARY KEY, k int, s text, a int[], j jsonb);
INSERT INTO t SELECT g, g % 7, md5(g::text), ARRAY[g, -g], jsonb_build_object('b', g, 'a', 1) FROM generate_series(1, 600) g;
CREATE VIEW v AS SELECT * FROM t ORDER BY s DESC;
CREATE FUNCTION f() RETURNS SETOF t LANGUAGE sql STABLE AS 'SELECT * FROM t ORDER BY s DESC';
-- PostgreSQL keeps the order in nested loops.
SET enable_hashjoin = off;
SET enable_mergejoin = off;
SELECT unnest(a) FROM v LIMIT 4;
SELECT id, jsonb_object_keys(j) FROM f() LIMIT 4;
SELECT (ARRAY(SELECT unnest(a) FROM v))[1:4];
SELECT x FROM (SELECT unnest(a) x FROM v) s WHERE x > 0 LIMIT 3;
SELECT id, (SELECT unnest(a) FROM (SELECT * FROM t i WHERE i.k = o.id ORDER BY s) z LIMIT 1) FROM t o WHERE id < 3 ORDER BY 1;
SELECT md5(json_agg(x)::text) FROM v, unnest(a) x;
SELECT md5(json_agg(x)::text) FROM (SELECT * FROM v LIMIT 300) v, generate_series(1, k * 5) x;
SELECT md5(json_agg(json_build_array(v.id, c))::text) FROM v LEFT JOIN LATERAL (SELECT count(*) c FROM t WHERE t.id = v.k) c ON true;
SELECT array_agg(t.k), array_agg(h.id) FROM (SELECT id FROM v LIMIT 5) h LEFT JOIN t USING (id);
SELECT h.id, row_number() OVER (), lag(t.k) OVER () FROM (SELECT id FROM v LIMIT 3) h LEFT JOIN t USING (id);
SELECT array_agg(a.id), count(b.id) FROM (SELECT id FROM v LIMIT 5) a LEFT JOIN (SELECT id FROM v LIMIT 4) b USING (id);
SELECT ARRAY((SELECT id FROM t WHERE id < 4 ORDER BY id DESC) UNION ALL SELECT 9 UNION ALL SELECT id FROM v WHERE id < 6);
WITH w AS (SELECT id FROM v WHERE id < 4) SELECT * FROM w UNION ALL SELECT 9;
SELECT * FROM (SELECT id FROM v UNION ALL SELECT id FROM v) u OFFSET 598 LIMIT 4;
SELECT string_agg(id::text, ',') FROM (SELECT 0 AS id UNION ALL SELECT id FROM v WHERE id < 6) u;
CREATE SEQUENCE numbers;
UPDATE t SET k = x.n FROM (SELECT id, nextval('numbers') AS n FROM t ORDER BY s) x WHERE x.id = t.id;
SELECT array_agg(k ORDER BY s) = array_agg(k ORDER BY k) FROM t;
WITH x AS (SELECT id, nextval('numbers') AS n FROM t ORDER BY id DESC) UPDATE t SET k = n FROM x WHERE x.id = t.id;
SELECT array_agg(k ORDER BY id DESC) = array_agg(k ORDER BY k) FROM t;
SELECT sum(id * n) FROM (SELECT id, nextval('numbers') AS n FROM v) x;
-- A lateral subquery may read its outer row only in a subquery of its own.
SELECT i, l.id FROM generate_series(1, 3) i, LATERAL (SELECT id FROM t WHERE id % 5 = (SELECT i) ORDER BY s LIMIT 2) l LIMIT 5;
SELECT array_agg(l.id) FROM generate_series(1, 3) i, LATERAL (SELECT id FROM t WHERE id % 5 = (SELECT i) ORDER BY s LIMIT 2) l;
-- A join reads only the rows of a sorted view that it needs.
CREATE VIEW fragile AS SELECT id, 100 / (id - 50) AS n FROM t ORDER BY s;
SELECT json_agg(f.n) FROM fragile f JOIN t USING (id) WHERE f.id = 40;
SELECT * FROM (SELECT id, unnest(ARRAY[n, 1]) FROM fragile) s WHERE id = 40;
