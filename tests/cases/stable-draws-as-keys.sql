-- A STABLE function that draws values counts as a constant among keys, and still runs for each row of the result.
CREATE FUNCTION token() RETURNS text STABLE LANGUAGE plpgsql AS $$ BEGIN RETURN md5(random()::text); END $$;
CREATE FUNCTION fresh() RETURNS text VOLATILE LANGUAGE plpgsql AS $$ BEGIN RETURN md5(random()::text); END $$;
CREATE TABLE t AS SELECT i AS id, i % 3 AS k FROM generate_series(1, 30) i;
SELECT count(*) FROM (SELECT token() FROM t GROUP BY 1) s;
SELECT count(*) FROM (SELECT token() FROM t WHERE id < 0 GROUP BY 1) s;
SELECT count(*), count(DISTINCT token), sum(n) FROM (SELECT k, 'a' || token() AS token, count(*) AS n FROM t GROUP BY 1, 2) s;
SELECT count(*) FROM (SELECT token(), k FROM t GROUP BY token(), k ORDER BY 1) s;
SELECT count(*) FROM (SELECT DISTINCT token() FROM t) s;
SELECT count(*) FROM (SELECT DISTINCT token() FROM t WHERE id < 0) s;
SELECT array_agg(k), min(token) < max(token) FROM (SELECT DISTINCT token(), k FROM t ORDER BY k DESC) s;
SELECT count(*) FROM (SELECT DISTINCT token(), count(*) FROM t GROUP BY k) s;
SELECT array_agg(id) FROM (SELECT DISTINCT ON (1, k) token(), id FROM t ORDER BY 1, k, id) s;
SELECT array_agg(id), min(token) < max(token) FROM (SELECT token(), id FROM t ORDER BY 1, 2 LIMIT 5) s;
SELECT count(*) FROM (SELECT DISTINCT fresh() FROM t) s;
SELECT count(*) FROM (SELECT token() || fresh() FROM t GROUP BY 1) s;
SELECT count(*) FROM (SELECT token() || id FROM t GROUP BY 1) s;
SELECT count(*) FROM (SELECT DISTINCT token(), token() || 'a', k, k AS again FROM t) s;
SELECT DISTINCT token(), to_json(id) FROM t;
