-- A column named like a keyword does not begin a list of tables, in which a star or ONLY would belong to a table's name.
CREATE TABLE m ("from" int, "only" int, truncate int, a int, b int);
INSERT INTO m VALUES (1, 2, 3, 4, 5);
SELECT m.from, a * b FROM m;
SELECT 1 AS from, a * b FROM m;
SELECT truncate, a * b FROM m;
SELECT m.only FROM m ORDER BY m.only DESC;
SELECT x FROM m JOIN (VALUES (-4), (3)) AS u (x) ON ARRAY[0, a * -1] @> ARRAY[x] ORDER BY x;
SELECT s.from, t.a FROM ONLY public.m AS s, public.m * AS t;
UPDATE m SET b = 6 RETURNING m.from, a * b;
