-- An aggregate over a query with DISTINCT ON gets its rows in the order of the keys.
CREATE TABLE t AS SELECT i AS id, i * 7 % 5 AS k, (i % 4 * 1.5)::numeric AS n, nullif(i % 3, 0)::text AS s FROM generate_series(1, 40) i;
SELECT array_agg(id) FROM (SELECT DISTINCT ON (k) id FROM t ORDER BY k, id) s;
SELECT json_agg(s) FROM (SELECT DISTINCT ON (k) k, id FROM t ORDER BY k DESC, id DESC) s;
SELECT string_agg(id::text, ',') FROM (SELECT DISTINCT ON (s, n) id FROM t ORDER BY s NULLS FIRST, n DESC, id) s WHERE id <> 3;
SELECT array_agg(id) FROM (SELECT DISTINCT ON (k + 1) id FROM t ORDER BY k + 1 DESC, id LIMIT 3 OFFSET 1) s;
SELECT array_agg(k) FROM (SELECT DISTINCT ON (k) k FROM t) s;
SELECT array(SELECT DISTINCT ON (k) id FROM t ORDER BY k DESC, id);
SELECT g, (SELECT array_agg(id) FROM (SELECT DISTINCT ON (k) id FROM t WHERE id > g ORDER BY k DESC, id) s) FROM generate_series(1, 3) g ORDER BY g;
WITH latest AS (SELECT DISTINCT ON (k) * FROM t ORDER BY k, id DESC) SELECT jsonb_agg(latest), count(*) FROM latest;

-- Two keys may be the same expression.
SELECT DISTINCT ON (1, 2) k, k, id FROM t ORDER BY 1 DESC, 2, 3;
