-- A prefix operator other than a sign binds less tightly than arithmetic, and as tightly as other operators.
SELECT @ 2 - 5, ~ 1 + 1, |/ 16 + 9, ||/ 4 * 2, @ -2 ^ 3, 1 + @ 2 - 5, (@ 2) - 5;
SELECT ~ 1 & 7, ~ 1 | 1, ~ 1 # 3, ~ 1 << 2, @ 2 - 5 < 4, @ -2 BETWEEN 1 AND 3, @ -2 || 'x', ~ B'01' || B'1';
CREATE TABLE t (a int, b int CHECK (@ a - b < 3));
INSERT INTO t VALUES (1, 3);
INSERT INTO t VALUES (1, 5);
CREATE VIEW v AS SELECT @ a - b AS whole, (@ a) - b AS first, ~ a + b AS inverse FROM t;
ALTER TABLE t RENAME a TO c;
TABLE v;
SELECT 'CREATE VIEW again AS ' || pg_get_viewdef('v') \gexec
TABLE again;
