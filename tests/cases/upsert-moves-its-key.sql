-- DO UPDATE may change the key that conflicted. The next row with that key is then new.
CREATE TABLE t (k int PRIMARY KEY, n int);
INSERT INTO t VALUES (1, 0), (2, 0);
INSERT INTO t VALUES (1, 1), (2, 1), (1, 2), (3, 1), (2, 2) ON CONFLICT (k) DO UPDATE SET k = t.k + 10, n = excluded.n RETURNING *;
INSERT INTO t VALUES (1, 3), (1, 4), (1, 5) ON CONFLICT (k) DO UPDATE SET k = t.k + 20;
INSERT INTO t VALUES (1, 3), (1, 4) ON CONFLICT (k) DO UPDATE SET n = excluded.n;
INSERT INTO t VALUES (1, 3), (1, 4), (1, 5) ON CONFLICT (k) DO UPDATE SET k = t.k + 20 WHERE excluded.n = 4 RETURNING *;
SELECT * FROM t ORDER BY 1;

-- Each key is proposed twice: once to close its current version, and once to add the next.
CREATE TABLE versions (k int, body text, is_current boolean NOT NULL DEFAULT true);
CREATE UNIQUE INDEX ON versions (k) WHERE is_current;
INSERT INTO versions SELECT g, 'old' FROM generate_series(1, 300) g;
VACUUM;
INSERT INTO versions SELECT g, 'new' FROM generate_series(1, 300) g, generate_series(1, 2)
ON CONFLICT (k) WHERE is_current DO UPDATE SET is_current = false;
SELECT body, is_current, count(*) FROM versions GROUP BY 1, 2 ORDER BY 1, 2;
