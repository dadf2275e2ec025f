-- A column takes the number of one whose addition was rolled back, but none of the filters that were cached for it.
CREATE TABLE t (id int PRIMARY KEY, v vector(3));
INSERT INTO t SELECT g, ARRAY[g, 1, 2] FROM generate_series(1, 3000) g;
CREATE INDEX ON t USING hnsw (v vector_l2_ops);
VACUUM t;
BEGIN;
ALTER TABLE t ADD doc jsonb DEFAULT '{"a": "1"}', ADD x int DEFAULT 1, ADD y int;
SELECT count(*) FROM t WHERE doc->>'a' = '1';
SELECT count(*) FROM t WHERE doc->>'a' = '2';
SELECT id FROM t WHERE x = 1 ORDER BY v <-> '[0,1,2]' LIMIT 2;
SELECT id FROM t WHERE x = 2 ORDER BY v <-> '[0,1,2]' LIMIT 2;
SELECT id FROM t WHERE y = 2 ORDER BY v <-> '[0,1,2]' LIMIT 2;
ROLLBACK;
ALTER TABLE t ADD doc jsonb DEFAULT '{"a": "2"}', ADD x int DEFAULT 2, ADD y int DEFAULT 2;
SELECT count(*) FROM t WHERE doc->>'a' = '1';
SELECT count(*) FROM t WHERE doc->>'a' = '2';
SELECT id FROM t WHERE x = 1 ORDER BY v <-> '[0,1,2]' LIMIT 2;
SELECT id FROM t WHERE x = 2 ORDER BY v <-> '[0,1,2]' LIMIT 2;
SELECT id FROM t WHERE y = 2 ORDER BY v <-> '[0,1,2]' LIMIT 2;
DELETE FROM t WHERE doc->>'a' = '1';
SELECT count(*) FROM t;
-- The two zeros of a float are one distinct value, beside any other aggregate.
CREATE TABLE zeros (g int, f float8, r real);
INSERT INTO zeros VALUES (1, 0, 0), (1, '-0', '-0'), (1, 3, 3);
SELECT count(DISTINCT f), count(f), count(DISTINCT r), avg(DISTINCT f), cardinality(array_agg(DISTINCT f)) FROM zeros;
SELECT count(DISTINCT f), sum(r), avg(DISTINCT r) FROM zeros GROUP BY g;
