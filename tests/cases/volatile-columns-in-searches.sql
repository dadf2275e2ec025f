-- A volatile column of a subquery has one value for each row, also if a search finds the rows.
CREATE TABLE t (id int PRIMARY KEY, v vector(2));
INSERT INTO t SELECT i, ARRAY[i, 0] FROM generate_series(1, 500) i;
CREATE VIEW drawn AS SELECT id, v, random() AS r, floor(random() * 2)::int AS side FROM t;
CREATE TABLE sides (side int);
INSERT INTO sides VALUES (1);
SELECT count(*), max(r) < 0.5 FROM (SELECT r FROM drawn WHERE r < 0.5 ORDER BY v <-> '[0,0]' LIMIT 40) u;
SELECT count(*), bool_and(a = -b) FROM (SELECT r AS a, -r AS b FROM drawn ORDER BY v <-> '[0,0]' LIMIT 40) u;
SELECT count(*), min(side) FROM (SELECT side FROM drawn WHERE side IN (SELECT side FROM sides) ORDER BY v <-> '[0,0]' LIMIT 40) u;
CREATE INDEX ON t USING hnsw (v vector_l2_ops);
SELECT count(*), max(r) < 0.5 FROM (SELECT r FROM drawn WHERE r < 0.5 ORDER BY v <-> '[0,0]' LIMIT 40) u;
SELECT count(*), bool_and(a = -b) FROM (SELECT r AS a, -r AS b FROM drawn ORDER BY v <-> '[0,0]' LIMIT 40) u;
