-- A lateral join returns the items of a long expansion while it makes them.
SET statement_timeout = '60s';
CREATE TABLE t (id int PRIMARY KEY, n bigint);
INSERT INTO t VALUES (1, 0), (2, 3), (3, NULL), (4, 9000000000);
CREATE VIEW sorted AS SELECT * FROM t ORDER BY id OFFSET 0;
-- These read the rows in the order of their insertion, because a sort above the join would wait for all items.
SELECT id, g FROM t, LATERAL (SELECT generate_series(1, n) g) s LIMIT 5;
SELECT id, g FROM t LEFT JOIN LATERAL (SELECT generate_series(1, n) g) s ON true LIMIT 7;
SELECT id, g FROM t, LATERAL (SELECT g FROM (SELECT generate_series(1, n) g) s WHERE g % 2 = 1) s LIMIT 4;
SELECT id, g, r < 1 FROM t, LATERAL (SELECT generate_series(1, n) g, random() r) s LIMIT 5;
SELECT id, g FROM t, LATERAL (SELECT -id::bigint g UNION ALL SELECT generate_series(1, n)) s LIMIT 9;
-- EXISTS needs only the first item of a row, and a scalar subquery fails at the second.
SELECT id, EXISTS (SELECT FROM (SELECT generate_series(1, n) g) s WHERE g > 3) FROM sorted;
SELECT (SELECT generate_series(1, n)) FROM t WHERE id = 4;
-- The pieces of a row continue each other, and rows without items keep their places.
UPDATE t SET n = 800000 WHERE id = 4;
INSERT INTO t VALUES (5, 0), (6, 2), (7, NULL);
SELECT id, count(*), count(g), sum(g * o) FROM t LEFT JOIN generate_series(n, 1, -1) WITH ORDINALITY s (g, o) ON true GROUP BY id ORDER BY id;
SELECT id, g FROM sorted LEFT JOIN generate_series(1, n) g ON true OFFSET 800004;
-- Each item has its effect once, and a late error is raised.
CREATE SEQUENCE calls;
SELECT count(*), max(c) FROM t, LATERAL (SELECT g, CASE WHEN g % 1000 = 0 THEN nextval('calls') END c FROM generate_series(1, n) g) s;
SELECT sum(q) FROM t, LATERAL (SELECT 1 / (g - 799999) q FROM generate_series(1, n) g) s;
