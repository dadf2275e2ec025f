-- Conditions that an optimizer is tempted to rewrite, over NULL, equal constants of different spelling, and volatile functions.
CREATE TABLE t (id int PRIMARY KEY, n int, m int NOT NULL, f float8, s text, v varchar(5), b boolean);
INSERT INTO t VALUES (1, 5, 3, 0, 'x', 'x', true), (2, 6, 5, '-0', 'y', 'y', false), (3, NULL, 12, 'NaN', NULL, NULL, NULL), (4, 5, 6, 1, 'x', 'z', true);
\echo bit operators
SELECT id, n # n, -(m & 6), -(m | 6), m & -m, m | -m, m # -m, (m & 6) | m FROM t ORDER BY id;
SELECT count(*) & -count(*), -(count(*) | 1) FROM t;
\echo equal constants
SELECT id FROM t WHERE s = 'x' AND s = 'x'::text ORDER BY id;
SELECT id FROM t WHERE v = 'x' AND v = 'x'::varchar(5) ORDER BY id;
SELECT id FROM t WHERE s = 'x' AND s <> 'x'::text ORDER BY id;
SELECT id FROM t WHERE s IN ('x', 'p', 'q', 'r') AND s IN ('x'::text, 'a', 'b', 'c') ORDER BY id;
SELECT id FROM t WHERE f = 0 AND f = '-0' ORDER BY id;
SELECT id FROM t WHERE f > '-0' AND f >= 0 ORDER BY id;
SELECT id FROM t WHERE f = 0 OR f = 7 OR f = 8 OR f = 9 ORDER BY id;
SELECT id FROM (SELECT *, 5 AS k FROM t) u WHERE k = n AND n = 5 ORDER BY id;
SELECT id FROM (SELECT *, 5 AS k FROM t) u WHERE n >= 5 AND k < n ORDER BY id;
SELECT id FROM (SELECT *, 6 AS k FROM t) u WHERE n <= 6 AND k > n ORDER BY id;
\echo lists with computed items
SELECT id FROM t WHERE s IN (CASE WHEN b THEN 'q' ELSE 'y' END, 'a', 'b', 'c') ORDER BY id;
SELECT id FROM t WHERE s NOT IN (CASE WHEN b THEN 'q' ELSE 'y' END, 'a', 'b', 'c') ORDER BY id;
SELECT id FROM t WHERE n IN (1, (SELECT n FROM t WHERE id = 2), 2, 3) ORDER BY id;
SELECT id FROM t WHERE n IN ((SELECT n FROM t)) ORDER BY id;
SELECT id FROM t WHERE n NOT IN ((SELECT m FROM t)) ORDER BY id;
\echo nullability
SELECT (SELECT count(*) FROM t HAVING false) IS NULL, coalesce((SELECT 1 WHERE false), 2), (SELECT 1 FROM t WHERE id > 9) * 0;
SELECT t.id, u.one IS NULL, u.one = u.one FROM t LEFT JOIN (SELECT 1 AS one, id FROM t WHERE b) u USING (id) ORDER BY 1;
SELECT id, CASE WHEN b THEN n > 5 WHEN m > 5 THEN NULL ELSE true END, NOT (b AND n > 5), b = false, s LIKE '%' FROM t ORDER BY id;
\echo errors that must stay
SELECT log(m - 3, m - 3) FROM t WHERE id = 1;
SELECT sum(m + 2147483640), sum(m + 1) FROM t;
\echo counts
SELECT id FROM (SELECT id FROM t UNION ALL SELECT id + 4 FROM t) u ORDER BY id LIMIT 9223372036854775807 OFFSET 6;
SELECT count(*) FROM (SELECT id FROM t UNION ALL SELECT id FROM t LIMIT 9223372036854775807 OFFSET 6) u;
SELECT id FROM t LIMIT 1 / 0;
SELECT id FROM t LIMIT 1 - 2;
SELECT id FROM t ORDER BY id LIMIT 2 + 0 * random();
SELECT id, (SELECT count(*) FROM (SELECT 1 FROM t u LIMIT t.id - 1) x) FROM t ORDER BY id;
SELECT id, (SELECT count(*) FROM (SELECT 1 FROM t u LIMIT t.id - 2) x) FROM t ORDER BY id;
\echo volatile conditions are evaluated once for each row of a join
CREATE SEQUENCE calls;
SELECT count(*) FROM t a, t b WHERE nextval('calls') > 0;
SELECT currval('calls');
SELECT count(*) FROM (SELECT nextval('calls') % 2 AS k FROM t GROUP BY 1) u WHERE k = 1;
SELECT currval('calls');
\echo orders above joins
SELECT p.id, q.id FROM (SELECT id, 1 + 0 * id AS k FROM t ORDER BY id LIMIT 2) p
  JOIN (SELECT id, m / 100 AS g, 1 + 0 * id AS k FROM t ORDER BY 2 LIMIT 4) q USING (k) ORDER BY q.g, p.id, q.id;
SELECT q.g, p.id FROM (SELECT id, 1 + 0 * id AS k FROM t ORDER BY id LIMIT 2) p
  JOIN (SELECT m / 100 AS g, 1 + 0 * id AS k FROM t ORDER BY 1 LIMIT 4) q USING (k) ORDER BY q.g, p.id;
SELECT t.id, z.c FROM t LEFT JOIN (SELECT id, count(*) OVER () AS c FROM t WHERE NOT b) z USING (id) ORDER BY z.c, t.id;
SELECT t.id, z.n FROM t LEFT JOIN (SELECT id, n FROM (SELECT * FROM t LIMIT 9) l WHERE n >= 6 AND n <= 6) z USING (id) ORDER BY z.n, t.id;
SELECT x, count(*) FROM (SELECT max(m) AS x FROM t) u GROUP BY ROLLUP (x) ORDER BY x DESC;
SELECT max(m) FROM t UNION ALL SELECT min(m) FROM t UNION ALL SELECT max(n) FROM t ORDER BY 1;
\echo aggregates beside DISTINCT
SELECT count(DISTINCT n), sum(m), sum(f), min(s), pg_typeof(sum(m)) FROM t;
SELECT n AS alias1, count(DISTINCT s), sum(m::bigint) FROM (SELECT *, m AS alias2 FROM t) u GROUP BY 1 ORDER BY 1;
SELECT alias1, count(DISTINCT s) FROM (SELECT n AS alias1, s FROM t) u GROUP BY 1 ORDER BY 1;
\echo windows over a computed key
SELECT lead(n) OVER w, first_value(1 + 1) OVER w FROM t WINDOW w AS (PARTITION BY lower(s) ORDER BY id) ORDER BY id;
