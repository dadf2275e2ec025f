-- A partial index whose condition is never true covers no row, and its table stays usable.
CREATE TABLE t (id int, n int, v vector(2), body text);
INSERT INTO t VALUES (1, 0, '[1,0]', 'a'), (1, 0, '[2,0]', 'b');
CREATE UNIQUE INDEX ON t (id) WHERE false;
CREATE UNIQUE INDEX ON t ((1 / n)) WHERE n = NULL;
CREATE INDEX ON t (lower(body)) WHERE n = ANY ('{}');
CREATE INDEX ON t USING hnsw (v vector_l2_ops) WHERE n = 1 AND false;
CREATE INDEX ON t USING hnsw ((v::halfvec(2)) halfvec_l2_ops) WHERE false;
INSERT INTO t VALUES (1, 0, '[3,0]', 'c');
VACUUM t;
UPDATE t SET body = 'B' WHERE body = 'b';
SELECT count(*) FROM t WHERE id = 1;
SELECT v FROM t WHERE lower(body) = 'b';
SELECT body FROM t ORDER BY v <-> '[0,0]' LIMIT 5;
SELECT body FROM t ORDER BY v::halfvec(2) <-> '[9,0]' LIMIT 2;
