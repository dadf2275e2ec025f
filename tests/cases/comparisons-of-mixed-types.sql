-- BETWEEN, IN and CASE compare their operand with values of several types.
CREATE TABLE t (d date, n int, b bigint, v varchar(5), i interval);
INSERT INTO t VALUES ('2024-03-09', 1, 9007199254740993, 'a ', '1 day'), (NULL, NULL, NULL, NULL, NULL);
SET timezone = 'Asia/Tokyo';
SELECT d NOT BETWEEN '2024-03-09' AND now(), d BETWEEN SYMMETRIC now() AND date '2024-03-09' FROM t;
SELECT b BETWEEN 9007199254740993 AND 'Infinity'::float8, b BETWEEN 0::float8 AND 9007199254740992 FROM t;
SELECT i BETWEEN '24 hours' AND time '23:00' + interval '0', v BETWEEN 'a'::char(3) AND 'a'::text FROM t;
SELECT d IN ('2024-03-09', now()), d IN (date '2024-03-09', now()), d NOT IN ('2024-03-09 10:00', now()) FROM t;
SELECT d IN (d, now()), d IN ('2024-03-09', timestamp '9999-12-31'), v IN ('a ', 'b'::char(2)) FROM t;
SELECT CASE d WHEN '2024-03-09' THEN 1 WHEN now() THEN 2 ELSE 3 END, CASE n WHEN 1.0 THEN 1 WHEN 'Infinity'::float8 THEN 2 END FROM t;
SELECT d IN (SELECT d::timestamptz FROM t), d::timestamptz IN (SELECT d::timestamp(0) FROM t), time '10:00' IN (SELECT interval '10 hours') FROM t;
SELECT count(*) FROM t WHERE d::timestamptz IN (SELECT d FROM t);
PREPARE p AS SELECT count(*) FROM t WHERE d BETWEEN $1 AND now();
EXECUTE p('2024-03-09');
EXECUTE p('2024-03-10');
EXECUTE p('2024-03-09');
-- Bitwise operators give NULL for NULL, also where an operand cancels out.
SELECT n # n, (n # 3) # n, 5 | (5 & n), n & n, pg_typeof(n & b), n::smallint # n::smallint, 4 >>+1 FROM t;
