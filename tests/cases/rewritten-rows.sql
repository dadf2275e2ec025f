-- The rows that ALTER TABLE and REFRESH write are completed and checked as inserted rows are.
CREATE TABLE t (price int);
INSERT INTO t VALUES (1), (2);
ALTER TABLE t ALTER price TYPE bigint USING price * 100, ADD doubled bigint GENERATED ALWAYS AS (price * 2) STORED;
SELECT * FROM t ORDER BY 1;
ALTER TABLE t ADD id serial, ADD code text NOT NULL GENERATED ALWAYS AS ('n' || id::text) STORED;
SELECT id, code FROM t ORDER BY 1;
ALTER TABLE t ADD r float8 DEFAULT random(), ADD negated float8 GENERATED ALWAYS AS (-r) STORED;
SELECT count(*) FROM t WHERE negated = -r;
