-- Punctuation between the fields of a date, a time or an interval is skipped.
SET TimeZone = 'UTC';
SELECT 'now()'::timestamptz = now(), 'NOW()'::timestamp = localtimestamp;
CREATE TABLE t (id int, at timestamptz);
PREPARE touch (int, timestamptz) AS INSERT INTO t VALUES ($1, $2) RETURNING at = now();
EXECUTE touch(1, 'now()');
EXECUTE touch(2, 'now()');
EXECUTE touch(3, 'now()');
INSERT INTO t VALUES (4, 'now()') RETURNING at = now();
INSERT INTO t VALUES (4, 'now()') RETURNING at = now();
INSERT INTO t VALUES (4, 'now()') RETURNING at = now();
SELECT x = now() FROM json_to_record('{"x": "now()"}') r (x timestamptz);
-- As a default, the constant is the time of the definition.
CREATE TABLE fixed (id int, at timestamptz DEFAULT 'now()');
INSERT INTO fixed (id) VALUES (1);
INSERT INTO fixed (id) VALUES (2);
SELECT count(DISTINCT at) FROM fixed;
SELECT '''2027-01-06 00:00:00+00'''::timestamptz, ('{"d": "2027-01-06"}'::jsonb -> 'd')::text::date, '"infinity"'::date;
SELECT '[05/Jan/2024:10:00:00 +0000]'::timestamptz, '2024-01-05 10:00:00 (UTC)'::timestamptz, '"10:00"'::time;
SELECT '1 day, 2:03:04'::interval, '-2 days, 23:00:00'::interval, '2 hours, 5 mins'::interval, '"1 day"'::interval, '3 day(s)'::interval;
SELECT interval '"1 2"' day to hour;
SELECT '()'::date;
SELECT '"P1D"'::interval;
SELECT '1/2 day'::interval;
SELECT to_timestamp('2024-01-05 03:04:05.123.456', 'YYYY-MM-DD HH24:MI:SS.MS.US');

-- A digit in a template stands for any character.
SELECT to_timestamp('Wed Oct 10 20:19:24 +0000 2018', 'Dy Mon DD HH24:MI:SS +0000 YYYY')::timestamp;
SELECT to_date('2024-05-01', 'YYYY-MM-01'), to_timestamp('2024-05-06 07:00:00', 'YYYY-MM-DD HH24:00:00')::timestamp;
SELECT to_timestamp('2024 900 900000', 'YYYY MS US');
