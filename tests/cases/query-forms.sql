CREATE TABLE sales (id int PRIMARY KEY, shop text, day int, price numeric);
INSERT INTO sales VALUES (1, 'a', 1, 1.5), (2, 'a', 2, 4), (3, 'b', 1, NULL), (4, 'b', 3, 7), (5, 'c', 3, 2);
CREATE TABLE shops (shop text, goal int);
INSERT INTO shops VALUES ('a', 5), ('b', 9), ('d', 1);
\echo aggregates of an outer query
SELECT (SELECT sum(s.price)), (SELECT count(*) FROM shops WHERE goal < max(s.id)) FROM sales s;
SELECT shop FROM sales s GROUP BY shop HAVING EXISTS (SELECT FROM shops WHERE shop = s.shop AND goal < sum(price));
SELECT shop, sum(day), (SELECT (SELECT sum(day) + min(goal)) FROM shops) FROM sales GROUP BY 1 ORDER BY 1;
SELECT shop, (SELECT grouping(shop)), (SELECT json_agg(id ORDER BY id)) FROM sales GROUP BY ROLLUP (shop) ORDER BY 1;
SELECT shop FROM sales GROUP BY 1 ORDER BY (SELECT max(price)), rank() OVER (ORDER BY (SELECT min(id)));
SELECT (SELECT x FROM unnest(array_agg(id)) x ORDER BY 1 DESC LIMIT 1) FROM sales;
SELECT (SELECT count(id)), (SELECT mode() WITHIN GROUP (ORDER BY day)) FROM sales WHERE false;
SELECT (SELECT count(*) FILTER (WHERE s.id IN (SELECT goal FROM shops))) FROM sales s;
SELECT id, (SELECT count(*) FILTER (WHERE goal IN (SELECT s.id)) FROM shops) FROM sales s ORDER BY 1;
SELECT id, (SELECT sum(day)) FROM sales;
SELECT 1 FROM sales WHERE (SELECT sum(day)) > 1;
SELECT (SELECT sum(day)) FROM sales GROUP BY 1;
SELECT (SELECT sum(sum(day))) FROM sales;
SELECT * FROM sales, LATERAL (SELECT sum(day)) x;
UPDATE sales SET day = (SELECT max(id));
DELETE FROM sales RETURNING (SELECT max(id));
\echo an alias for the columns of USING
SELECT j.*, to_json(j), id FROM sales FULL JOIN shops USING (shop) AS j ORDER BY j.shop, id;
SELECT j.shop, (SELECT j.shop), count(*) FROM sales JOIN shops USING (shop) AS j GROUP BY j.shop ORDER BY 1;
SELECT j.id FROM sales JOIN shops USING (shop) AS j;
SELECT 1 FROM sales JOIN shops USING (shop) AS shops;
\echo views keep these clauses through a rename and a reload
CREATE VIEW kept AS SELECT j.shop, day, sum(day) OVER (ORDER BY day GROUPS 1 PRECEDING EXCLUDE TIES), count(*) OVER w, (SELECT max(id))
  FROM sales JOIN shops USING (shop) AS j GROUP BY DISTINCT ROLLUP (j.shop, day), ROLLUP (j.shop)
  WINDOW w AS (PARTITION BY j.shop ORDER BY day RANGE UNBOUNDED PRECEDING EXCLUDE CURRENT ROW);
ALTER TABLE shops RENAME shop TO name;
SELECT * FROM kept ORDER BY 1, 2;
SELECT strpos(pg_get_viewdef('kept'), chr(1));
SELECT 'CREATE VIEW reloaded AS ' || pg_get_viewdef('kept') \gexec
SET search_path = '';
SELECT strpos(pg_get_viewdef('public.kept'), chr(1));
SELECT 'CREATE VIEW public.dumped AS ' || pg_get_viewdef('public.kept') \gexec
RESET search_path;
SELECT count(*), count(DISTINCT x) FROM (TABLE kept UNION ALL TABLE reloaded UNION ALL TABLE dumped) x;
\echo WITH RECURSIVE
WITH RECURSIVE up(n) AS (TABLE shops UNION SELECT n * 2 FROM up WHERE n < 9), shops AS (SELECT 3) TABLE up;
WITH RECURSIVE up(n) AS ((SELECT 1 UNION SELECT n + 1 FROM up WHERE n < 2)) TABLE up;
WITH RECURSIVE total AS (SELECT sum(goal) FROM changed), changed AS (UPDATE shops SET goal = goal RETURNING goal) TABLE total;
WITH RECURSIVE up(n) AS (VALUES (2), (3) UNION (WITH step AS (TABLE up) SELECT a.n * b.n FROM step a, step b WHERE a.n < 5)) TABLE up ORDER BY 1;
WITH RECURSIVE a AS (TABLE b), b AS (TABLE a) TABLE a;
WITH RECURSIVE a AS (TABLE a) TABLE a;
WITH RECURSIVE a AS (TABLE a UNION SELECT 2) TABLE a;
\echo frames
SELECT x, count(*) OVER (ORDER BY x RANGE BETWEEN '1.5' PRECEDING AND 'infinity' FOLLOWING) FROM unnest('{-inf,1,2,4,nan}'::float8[]) x ORDER BY 1;
SELECT count(*) OVER (ROWS BETWEEN 1 PRECEDING AND 2 PRECEDING), sum(goal) OVER (ORDER BY goal GROUPS BETWEEN 2 FOLLOWING AND 1 FOLLOWING) FROM shops;
SELECT id, first_value(id) OVER w, row_number() OVER w, count(*) OVER w FROM (TABLE sales ORDER BY shop, id DESC) s WINDOW w AS (PARTITION BY shop) ORDER BY 1;
\echo rows and stars
SELECT s.*::text, s.* IS NULL, length(s.*::text), ROW((s).*, 0), goal(s) FROM shops s ORDER BY 1;
SELECT v.* FROM shops s, LATERAL (VALUES ((s).*)) v ORDER BY 1;
UPDATE shops s SET goal = goal WHERE goal = 1 RETURNING (s).*;
SELECT to_json((s).*) FROM shops s;
BEGIN; INSERT INTO shops (name, goal) VALUES ((ROW('e', 2)::shops).*) RETURNING *; ROLLBACK;
SELECT id, (day, price) > ALL (VALUES (1, 1), (1, 2)), (day, price) <= ANY (SELECT 1, goal FROM shops) FROM sales ORDER BY 1;
SELECT id FROM sales WHERE (id IN (SELECT goal FROM shops)) IN (SELECT goal > 0 FROM shops) ORDER BY 1;
SELECT EXISTS (SELECT), EXISTS (SELECT WHERE false), (SELECT count(*) FROM (SELECT UNION ALL SELECT) x);
VALUES (ARRAY[1::oid], ARRAY['{}'::jsonb]), (NULL, '{1}');
SELECT string_agg(x, '' ORDER BY x USING ~>~) FROM unnest('{a,B,c}'::text[]) x;
\echo functions
CREATE FUNCTION above(n int) RETURNS SETOF shops LANGUAGE sql AS 'SELECT * FROM shops WHERE goal > n ORDER BY 1';
CREATE FUNCTION twice(n int) RETURNS int LANGUAGE sql AS 'SELECT 2 * n';
SELECT f.*, twice FROM (VALUES (4), (9)) v(n), ROWS FROM (above(n), twice(n), generate_series(n, 6)) WITH ORDINALITY f ORDER BY n, ordinality;
CREATE FUNCTION add_all(total int, VARIADIC more int[]) RETURNS int LANGUAGE sql AS 'SELECT total + sum(x) FROM unnest(more) x';
CREATE AGGREGATE sum_all(VARIADIC int[]) (sfunc = add_all, stype = int, initcond = 0);
SELECT sum_all(id, day) FROM sales;
\echo EXPLAIN runs its statement only with ANALYZE
PREPARE raise(int) AS UPDATE shops SET goal = goal + $1;
\o /dev/null
EXPLAIN EXECUTE raise(100);
EXPLAIN ANALYZE EXECUTE raise(1);
EXPLAIN CREATE TABLE copied AS TABLE shops;
EXPLAIN (ANALYZE, FORMAT JSON) CREATE TABLE copied (a, b) AS TABLE shops;
EXPLAIN ANALYZE CREATE TABLE IF NOT EXISTS copied AS TABLE sales;
EXPLAIN CREATE TABLE copied AS TABLE sales;
EXPLAIN ANALYZE SELECT twice(b) INTO TEMP doubled FROM copied;
EXPLAIN ANALYZE CREATE MATERIALIZED VIEW summed AS SELECT sum(b) FROM copied;
\o
SELECT * FROM doubled, summed ORDER BY 1;
\echo EXISTS without an equality
CREATE TABLE many AS SELECT nullif(n, 7) AS n, n::text AS t FROM generate_series(1, 9000) n;
CREATE TABLE few AS SELECT nullif(n * 31, 62) AS n, n::text AS t FROM generate_series(1, 300) n;
SELECT count(*), sum(n) FROM many a WHERE EXISTS (SELECT FROM few b WHERE b.n < a.n AND b.t > a.t);
SELECT count(*), sum(n) FROM few a WHERE EXISTS (SELECT FROM many b WHERE b.n > a.n AND b.t < a.t);
SELECT count(*) FROM many a WHERE NOT EXISTS (SELECT FROM few b WHERE b.n < a.n);
SELECT count(*) FROM few a WHERE NOT EXISTS (SELECT FROM many b WHERE b.n > a.n);
SELECT EXISTS (SELECT FROM few b WHERE b.n < a.n), count(*) FROM many a GROUP BY 1 ORDER BY 1;
SELECT EXISTS (SELECT FROM many b WHERE b.n > a.n), count(*) FROM few a GROUP BY 1 ORDER BY 1;
CREATE VIEW reads_ahead AS WITH RECURSIVE early AS (SELECT n + 1 AS n FROM late), late AS (SELECT 1 AS n) SELECT n FROM early;
SELECT * FROM reads_ahead;
SELECT 1 FOR UPDATE;
SELECT nowhere.f(1);
