-- A look-up by a unique index that lists a column twice still tests the other conditions.
CREATE TABLE t (a int, b int);
CREATE UNIQUE INDEX ON t (a, a);
INSERT INTO t VALUES (1, 10), (2, 20);
SELECT * FROM t WHERE a = 1 AND b = 20;
SELECT * FROM t WHERE a IN (1, 2) AND b = 20;
DELETE FROM t WHERE a = 1 AND b = 20;
SELECT * FROM t ORDER BY a;
