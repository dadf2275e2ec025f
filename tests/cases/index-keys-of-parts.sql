-- A field of a row and an item of an array keep their dimensions as keys, and a qualified column is a plain key.
CREATE TYPE chunk AS (v vector(2), n int);
CREATE TABLE t (id int, c chunk, a vector(2)[]);
INSERT INTO t VALUES (1, ('[0,0]', 1), '{"[5,5]"}'), (2, ('[5,5]', 2), '{"[0,0]"}');
CREATE INDEX ON t USING hnsw (((c).v) vector_l2_ops);
CREATE INDEX ON t USING hnsw ((a[1]) vector_l2_ops);
SELECT id FROM t ORDER BY (c).v <-> '[4,4]' LIMIT 1;
SELECT id FROM t ORDER BY a[1] <-> '[4,4]' LIMIT 1;
ALTER TABLE t ALTER a TYPE vector(3)[] USING ARRAY[a[1] || '[1]'::vector];
SELECT id FROM t ORDER BY a[1] <-> '[4,4,1]' LIMIT 1;
CREATE UNIQUE INDEX t_key ON t ((t.id));
SELECT pg_get_indexdef('t_key'::regclass);
CREATE TABLE child (id int REFERENCES t (id));
CREATE INDEX ON t USING brin (id) WITH (autosummarize = f);
