-- The type time with time zone.
SET TimeZone = 'Asia/Kolkata';
CREATE TABLE t (id int, at timetz PRIMARY KEY, short time(1) with time zone, many timetz[]);
INSERT INTO t VALUES (1, '00:01 PDT', '00:00:01.26+00', '{01:00+02,NULL}'), (2, '08:01+01', NULL, NULL), (3, '07:01Z', '23:59:59.99-15:59', '{}'),
    (4, '11:59:59.99 PM PDT', NULL, NULL), (5, '2003-03-07 15:36:39 America/New_York', NULL, NULL), (6, '2003-07-07 15:36:39 America/New_York', NULL, NULL),
    (7, '24:00', NULL, NULL), (8, '040506+05:30:15', NULL, NULL), (9, 'allballs', NULL, NULL);
INSERT INTO t VALUES (10, '07:01:00+00');
SELECT '15:36:39 America/New_York'::timetz;
SELECT '24:00:00.01 PDT'::timetz;
SELECT '2003-01-01'::timetz;
SELECT 'epoch'::timetz;
SELECT * FROM t ORDER BY at;
SELECT id, at < '07:01+00', at = '07:01+00', at > time '12:00', at BETWEEN '05:00+00' AND '08:00+00' FROM t ORDER BY id;
SELECT id, at + interval '1 day 20:30', interval '1 min' + at, at - interval '9 hours', date '2024-02-29' + at, at + date 'infinity' FROM t ORDER BY id;
SELECT at + at FROM t;
SELECT at - at FROM t;
SELECT id, at::time, at::timetz(0), at::text, to_json(at), at AT TIME ZONE 'UTC', at AT TIME ZONE 'UTC+10', at AT TIME ZONE interval '-03:30' FROM t ORDER BY id;
SELECT time '10:00'::timetz, timestamptz '2024-01-01 23:00Z'::timetz, timestamptz 'infinity'::timetz, time '10:00' AT TIME ZONE 'UTC', timetz '1:00+1', time with time zone '1:00+1';
SELECT at::interval FROM t;
SELECT at::timestamptz FROM t;
SELECT extract(hour FROM at), extract(second FROM at), extract(timezone FROM at), extract(timezone_hour FROM at), extract(timezone_minute FROM at),
    extract(epoch FROM at), date_part('milliseconds', at), date_part('epoch', at) FROM t ORDER BY id;
SELECT extract(day FROM at) FROM t;
SELECT extract(timezone FROM time '10:00');
SELECT min(at), max(at), count(DISTINCT at), array_agg(DISTINCT at), greatest(min(at), '12:00+00'), least(max(at), time '01:00') FROM t;
SELECT at::timetz(0), count(*) FROM t GROUP BY 1 ORDER BY 1;
SELECT id, rank() OVER (ORDER BY at), max(at) OVER (ORDER BY id), lag(at) OVER (ORDER BY id), coalesce(short, at), many[1] FROM t ORDER BY id;
SELECT a.id FROM t a JOIN t b USING (at) WHERE a.at IN ('07:01+00', '08:01+01') OR a.at IN (SELECT time '24:00') OR a.at = ANY (ARRAY[timetz '00:00Z']) ORDER BY 1;
SELECT (timetz '01:00+00', timetz '03:00+00') OVERLAPS (timetz '04:00+02', timetz '06:00+02');
SELECT timetz '01:00+00' UNION SELECT time '01:00' ORDER BY 1;
CREATE INDEX ON t (short);
CREATE INDEX ON t USING hash (at);
ALTER TABLE t ADD COLUMN added timetz DEFAULT '12:00+02';
VACUUM t;
SELECT id, added FROM t WHERE at = '08:01+01';
SELECT id FROM t WHERE at > '12:00+00' ORDER BY at DESC LIMIT 2;
SELECT id FROM t WHERE short < '01:00+00';
COPY t (id, at) FROM stdin;
11	13:14:15.5-02:30
\.
COPY (SELECT at FROM t WHERE id = 11) TO stdout;
SELECT pg_typeof(current_time), current_time::time = localtime, current_time(0)::time = localtime(0), extract(timezone FROM current_time), current_date + current_time = now();
CREATE TABLE clocked (a time DEFAULT current_time, b timetz DEFAULT current_time, c timetz(2) DEFAULT localtime);
INSERT INTO clocked DEFAULT VALUES RETURNING a = b, a::timetz(2) = c;
CREATE FUNCTION later(at timetz) RETURNS timetz LANGUAGE plpgsql AS $$
DECLARE moved timetz(0) := at + interval '1.6 s';
BEGIN RETURN CASE WHEN moved > at THEN moved END; END $$;
SELECT later('10:00-03');
SELECT column_name, data_type, udt_name, datetime_precision FROM information_schema.columns WHERE table_name = 't' ORDER BY ordinal_position;
SELECT format_type(atttypid, atttypmod), attlen FROM pg_attribute WHERE attrelid = 't'::regclass AND attname = 'short';
