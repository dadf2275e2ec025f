-- The rows of VALUES and the branches of UNION ALL keep their order if they have subqueries.
CREATE TABLE t AS SELECT g AS id, g % 5 AS n FROM generate_series(1, 300) g;
VALUES (1, (SELECT 5)), (2, (SELECT max(id) FROM t)), (3, 0), (4, (SELECT count(*) FROM t WHERE n = 1)), (5, 1);
SELECT 'rows', (SELECT count(*) FROM t) UNION ALL SELECT 'last', (SELECT max(id) FROM t) UNION ALL SELECT 'none', 0;
SELECT 1, 2 UNION ALL SELECT 2, (SELECT max(id) FROM t) UNION ALL SELECT 3, 4 LIMIT 2;
CREATE TABLE numbered (id serial, n bigint);
INSERT INTO numbered (n) VALUES ((SELECT max(id) FROM t)), (2), ((SELECT count(*) FROM t WHERE n = 1)), (4) RETURNING *;
