-- An upsert may propose one row several times, as long as no proposal follows one that updated it.
CREATE TABLE t (id int PRIMARY KEY, n int);
INSERT INTO t VALUES (1, 5), (2, 5);
INSERT INTO t VALUES (1, 1), (1, 2) ON CONFLICT (id) DO UPDATE SET n = excluded.n WHERE t.n < excluded.n RETURNING *;
INSERT INTO t VALUES (1, 1), (3, 1), (1, 9), (2, 7) ON CONFLICT (id) DO UPDATE SET n = excluded.n WHERE t.n < excluded.n RETURNING *;
INSERT INTO t VALUES (1, 20), (1, 1) ON CONFLICT (id) DO UPDATE SET n = excluded.n WHERE t.n < excluded.n;
SELECT * FROM t ORDER BY id;
