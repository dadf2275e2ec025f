-- An unnest and a lateral join expand rows that are already sorted. The table is large enough to sort only its first rows.
CREATE TABLE t (id int PRIMARY KEY, k int, tie int, name text, a int[], rare int[], doc jsonb);
INSERT INTO t SELECT g, 5001 - g, g % 2, 'n' || (10000 + g), ARRAY[g, -g], CASE WHEN g % 1200 = 0 THEN ARRAY[g, -g] WHEN g % 2 = 0 THEN '{}' END,
    jsonb_build_array(g, 'x') FROM generate_series(1, 5000) g;
ANALYZE t;
SELECT id, unnest(a) FROM t ORDER BY k LIMIT 3 OFFSET 2;
SELECT id, unnest(rare) FROM t ORDER BY k LIMIT 3;
SELECT id, generate_series(1, 3) FROM t ORDER BY k LIMIT 4;
SELECT id, unnest(NULL::int[]), unnest(rare) FROM t ORDER BY k LIMIT 1;
SELECT id, generate_series(1, generate_series(0, id % 3)) FROM t ORDER BY k LIMIT 5;
SELECT id, generate_series(1, (id = 7)::int * 2 + (random() * 0.1)::int) FROM t ORDER BY k LIMIT 5;
SELECT id FROM t, jsonb_array_elements(doc) e ORDER BY name DESC LIMIT 3;
SELECT id FROM (SELECT id, k, unnest(rare) FROM t) s ORDER BY k LIMIT 3;
SELECT id FROM t LEFT JOIN unnest(rare) e ON true ORDER BY k LIMIT 2;
SELECT id, e FROM t, unnest(a) e ORDER BY k, e LIMIT 3;
SELECT id, e FROM t, unnest(a) e WHERE e = -7 ORDER BY k LIMIT 3;
SELECT id, unnest(a) FROM (SELECT id, a FROM t ORDER BY k LIMIT 5) r LIMIT 3;
SELECT r.id, unnest(r.a) FROM (SELECT id, a FROM t ORDER BY k LIMIT 5) r JOIN t u ON u.id = r.id LIMIT 3;
SELECT id, unnest(a) FROM (SELECT id, a FROM t ORDER BY k LIMIT 5) r, unnest(a) e LIMIT 5;
SELECT id, e FROM t, LATERAL (SELECT e FROM unnest(a) e WHERE e = -7) s ORDER BY k LIMIT 3;
-- The first rows have no items, so later rounds and the complete sort follow. They must neither repeat nor lose a row that ties.
SELECT id FROM t, unnest(rare) e ORDER BY k LIMIT 5;
SELECT count(*), count(DISTINCT e) FROM (SELECT e FROM t, unnest(rare) e ORDER BY tie LIMIT 20) s;
SELECT count(*), count(DISTINCT e) FROM (SELECT e FROM t, unnest(a[1:(id % 50 = 0)::int]) e ORDER BY tie LIMIT 120) s;
SELECT count(*), sum(e) FROM (SELECT e FROM (SELECT tie, (id % 100 = 0)::int AS n FROM t OFFSET 0) r, generate_series(1, n) e ORDER BY tie LIMIT 60) s;
-- A key is not computed for a row that has no items.
SELECT id FROM t, unnest(rare) e ORDER BY id * 440000 LIMIT 1;
SELECT id FROM t, unnest(rare) e ORDER BY 10000 / (id - 1) LIMIT 1;
-- A select list makes its calls for the rows of the result, and a subquery for all rows.
CREATE SEQUENCE s;
SELECT id, unnest(ARRAY[nextval('s'), 0]) FROM t ORDER BY k LIMIT 3;
SELECT currval('s');
SELECT id FROM (SELECT id, k, unnest(ARRAY[nextval('s')]) AS n FROM t) r WHERE n > 0 ORDER BY k LIMIT 1;
SELECT currval('s');
PREPARE page(int, int) AS SELECT id FROM t, unnest(a[1:(id % $1 = 0)::int]) e ORDER BY k LIMIT 2 OFFSET $2;
EXECUTE page(1, 0);
EXECUTE page(100, 0);
EXECUTE page(2400, 0);
EXECUTE page(7, 3);
-- A limit ends a huge series. PostgreSQL needs the series in a select list, and the rows from an index or a sorted subquery.
SET statement_timeout = '20s';
CREATE VIEW by_k AS SELECT * FROM t ORDER BY k;
SELECT id, g <= 2 FROM t, LATERAL (SELECT generate_series(id, 5000000000) g) s ORDER BY id LIMIT 2;
SELECT id, g FROM by_k, LATERAL (SELECT generate_series(id, 5000000000) g) s LIMIT 2 OFFSET 1;
SELECT id, g FROM by_k, LATERAL (SELECT generate_series(1, (id < 10)::int * 5000000000) g) s LIMIT 2;
SELECT id, g FROM (SELECT id FROM t ORDER BY name LIMIT 10) r, LATERAL (SELECT generate_series(id, 5000000000) g) s WHERE g % 2 = 0 LIMIT 2;
BEGIN;
DECLARE c CURSOR FOR SELECT id, g FROM (SELECT id, doc FROM t ORDER BY name DESC) r, LATERAL (SELECT generate_series(id, 5000000000) g) s;
FETCH 2 FROM c;
COMMIT;
