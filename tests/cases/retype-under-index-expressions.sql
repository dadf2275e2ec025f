-- After ALTER COLUMN TYPE, the expressions of indexes keep their meaning, or the statement fails.
CREATE TABLE t (id int, s varchar(10));
CREATE UNIQUE INDEX ON t (id) WHERE s > '10';
CREATE UNIQUE INDEX ON t (length(s)) WHERE id = 9;
INSERT INTO t VALUES (1, '2'), (9, '1');
ALTER TABLE t ALTER s TYPE int USING s::int;
INSERT INTO t VALUES (1, 3);
INSERT INTO t VALUES (9, 0);
INSERT INTO t VALUES (1, 1);
SELECT * FROM t ORDER BY id, s;

CREATE TYPE mood AS ENUM ('a', 'b');
CREATE TABLE e (id int, s varchar(10));
CREATE UNIQUE INDEX ON e (id) WHERE s = 'a';
ALTER TABLE e ALTER s TYPE mood USING s::mood;

SET TimeZone = 'Asia/Tokyo';
CREATE TABLE z (id int, a timestamp, d date, o timestamp);
CREATE UNIQUE INDEX ON z (id) WHERE a >= '2020-01-01';
CREATE UNIQUE INDEX ON z (id) WHERE d >= '2020-01-01' AND o IS NULL;
ALTER TABLE z ALTER a TYPE timestamptz;
ALTER TABLE z ALTER d TYPE timestamptz;
ALTER TABLE z ALTER o TYPE timestamptz;
SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'z'::regclass AND attnum > 1 ORDER BY attnum;
