-- A subquery of DO UPDATE does not see the rows of its own statement, even in a transaction that is large enough to stage its rows.
CREATE TABLE t (id int PRIMARY KEY, n bigint, body text);
BEGIN;
INSERT INTO t SELECT -i, 0, repeat(md5(i::text), 200) FROM generate_series(0, 1000) i;
INSERT INTO t SELECT i, 0, repeat(md5(i::text), 200) FROM generate_series(1500, 0, -1) i
ON CONFLICT (id) DO UPDATE SET n = (SELECT count(*) FROM t other WHERE other.id >= excluded.id);
COMMIT;
SELECT count(*), max(n) FROM t;
