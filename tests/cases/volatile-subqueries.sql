-- Equal volatile subqueries run separately in every clause, unless one is a key that repeats another expression.
CREATE SEQUENCE s;
CREATE FUNCTION drawn() RETURNS bigint LANGUAGE plpgsql AS $$ BEGIN RETURN nextval('s'); END $$;
CREATE TABLE t (a bigint);
INSERT INTO t VALUES (1), (2);
\echo aggregates and windows
SELECT sum((SELECT nextval('s'))) = sum((SELECT nextval('s'))) FROM t;
SELECT bool_or((SELECT drawn()) = (SELECT drawn())), count(*) FILTER (WHERE (SELECT drawn()) = (SELECT drawn())) FROM t;
SELECT max((SELECT drawn())) OVER () = max((SELECT drawn())) OVER () FROM t;
SELECT a + (SELECT drawn()) = min(a + (SELECT drawn())) FROM t GROUP BY a + (SELECT drawn());
\echo joins and RETURNING
SELECT count(*) FROM t JOIN t u ON t.a + (SELECT nextval('s')) = u.a + (SELECT nextval('s')) AND t.a = u.a;
UPDATE t SET a = a RETURNING (SELECT drawn()) = (SELECT drawn());
\echo keys
SELECT count(*) FROM t GROUP BY CASE WHEN (SELECT drawn()) = (SELECT drawn()) THEN a END;
SELECT a FROM t ORDER BY CASE WHEN (SELECT drawn()) = (SELECT drawn()) THEN a ELSE -a END;
SELECT count(*) FROM (SELECT DISTINCT ON (CASE WHEN (SELECT drawn()) = (SELECT drawn()) THEN a END) a FROM t) u;
\echo repeated keys
SELECT setval('s', 100);
SELECT array_agg(a + (SELECT drawn()) ORDER BY a + (SELECT drawn()) DESC) FROM t;
SELECT array_agg(DISTINCT a + (SELECT drawn()) ORDER BY a + (SELECT drawn())) FROM t;
SELECT sum(a + (SELECT drawn())) FROM t GROUP BY a ORDER BY sum(a + (SELECT drawn()));
SELECT currval('s');
SELECT GROUPING(a + (SELECT drawn())) FROM t GROUP BY ROLLUP (a + (SELECT drawn())) ORDER BY 1;
\echo several query levels
SELECT setval('s', 200);
SELECT count(DISTINCT n) FROM (SELECT (SELECT nextval('s')) n UNION ALL SELECT (SELECT nextval('s'))) u;
SELECT a = b FROM (SELECT (SELECT nextval('s')) a) x, (SELECT (SELECT nextval('s')) b) y;
WITH x AS (SELECT (SELECT nextval('s')) a), y AS (SELECT (SELECT nextval('s')) b) SELECT a = b FROM x, y;
CREATE VIEW next_number AS SELECT (SELECT nextval('s')) n;
SELECT x.n = y.n FROM next_number x, next_number y;
SELECT currval('s');
