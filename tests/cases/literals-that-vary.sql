-- Each statement runs several times with other constants, so that its later executions share a plan.
SELECT row_to_json(s) FROM (SELECT ARRAY[1, 2]) s;
SELECT row_to_json(s) FROM (SELECT ARRAY[2, 2]) s;
SELECT (SELECT "array" FROM (SELECT ARRAY[1]) s) z FROM (SELECT ARRAY[9]) o;
SELECT (SELECT "array" FROM (SELECT ARRAY[2]) s) z FROM (SELECT ARRAY[9]) o;

CREATE DOMAIN days AS interval day;
CREATE TYPE period AS (length interval day);
SELECT '1'::days, ROW('1')::period;
SELECT '2'::days, ROW('3')::period;

SELECT array_dims(array_fill(7, ARRAY[2, 2]));
SELECT array_dims(array_fill(7, ARRAY[3, 2]));
SELECT array_dims(array_fill(7, '{2}'));
SELECT array_dims(array_fill(7, '{3}'));
SELECT array_dims(array_fill(7, '{2,2}'));

SELECT - -1;
SELECT - -2;
SELECT - -2147483648;

SELECT count(*) FROM (SELECT FROM generate_series(1, 10) LIMIT 2) s;
SELECT count(*) FROM (SELECT FROM generate_series(1, 20) LIMIT 2) s;
SELECT count(*) FROM (SELECT FROM generate_series(1, 3000000) LIMIT 2) s;

CREATE TABLE r (id int PRIMARY KEY);
INSERT INTO r SELECT generate_series(1, 600);
SELECT percentile_cont(0.7) WITHIN GROUP (ORDER BY id) FROM r WHERE id < 6;
SELECT percentile_cont(0.1234567) WITHIN GROUP (ORDER BY id) FROM r WHERE id < 6;
SELECT last_value(id) OVER (ORDER BY id ROWS BETWEEN CURRENT ROW AND 1 FOLLOWING) FROM r ORDER BY id LIMIT 3;
SELECT last_value(id) OVER (ORDER BY id ROWS BETWEEN CURRENT ROW AND 2 FOLLOWING) FROM r ORDER BY id LIMIT 3;
SELECT last_value(id) OVER (ORDER BY id RANGE BETWEEN CURRENT ROW AND 2 FOLLOWING) FROM r ORDER BY id LIMIT 3;

SELECT id FROM r WHERE id IN (VALUES (1), (5)) ORDER BY 1;
SELECT id FROM r WHERE id IN (VALUES (2), (7)) ORDER BY 1;
SELECT count(*) FROM r WHERE id NOT IN (VALUES (1), (5));
SELECT count(*) FROM r WHERE id NOT IN (VALUES (1), (NULL));
SELECT 1 WHERE 1 IN (VALUES (1), (5));

-- A date beyond the range of timestamps is later than all of them.
CREATE TABLE moments (at timestamp PRIMARY KEY);
INSERT INTO moments VALUES ('2020-01-01'), ('2021-01-01');
SELECT count(*) FROM moments WHERE at < '2020-06-01'::date;
SELECT count(*) FROM moments WHERE at < '2021-06-01'::date;
SELECT count(*) FROM moments WHERE at < '2019-06-01'::date;
SELECT count(*) FROM moments WHERE at < '300000-01-01'::date;
PREPARE before (date) AS SELECT count(*) FROM moments WHERE at < $1;
EXECUTE before ('2020-06-01');
EXECUTE before ('300000-01-01');
EXECUTE before ('-infinity');
