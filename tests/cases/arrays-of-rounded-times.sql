-- The items of an array keep the precision and the fields of its type.
CREATE DOMAIN seconds AS timestamp(0)[];
CREATE TABLE slots (id int, a timestamp(0)[], b interval day[], c time(1)[], d timestamptz(3)[], e seconds, f timestamp(0)[][]);
INSERT INTO slots VALUES (1, '{"2020-01-01 10:00:00.7"}', '{"1 day 3 hours"}', '{10:00:00.77}', '{"2020-01-01 10:00:00.12345+00"}',
    '{"2020-01-01 10:00:00.7"}', '{{"2020-01-01 10:00:00.7"}}');
INSERT INTO slots (id, a, b) SELECT 2, ARRAY[timestamp '2020-01-01 10:00:00.4', NULL], ARRAY[interval '2 days 1 hour'];
COPY slots (id, a, c) FROM STDIN;
3	{"2020-01-01 10:00:00.5"}	{10:00:00.44}
\.
VACUUM slots;
UPDATE slots SET a = a || timestamp '2021-01-01 00:00:00.9', c[1] = '11:00:00.26' WHERE id = 1;
SELECT id, a, b, c, d[1] AT TIME ZONE 'UTC', e, f FROM slots ORDER BY id;
SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'slots'::regclass AND attnum BETWEEN 2 AND 6 ORDER BY attnum;
SELECT id FROM slots WHERE a @> ARRAY[timestamp '2020-01-01 10:00:01'] ORDER BY id;
SELECT id FROM slots WHERE a = '{"2020-01-01 10:00:00.7"}' OR timestamp '2020-01-01 10:00:00.4' = ANY (a) OR a && '{"2020-01-01 10:00:00.6"}';
SELECT a || timestamp '2021-01-01 00:00:00.9', array_cat(a, '{"2021-01-01 00:00:00.9"}'), coalesce(e, '{"2021-01-01 00:00:00.9"}') FROM slots WHERE id = 3;
SELECT array_append(a, '2021-01-01 00:00:00.9'), array_position(a, '2020-01-01 10:00:00.9'), array_remove(a, '2020-01-01 10:00:00.9') FROM slots WHERE id = 3;
SELECT CASE WHEN id = 1 THEN a ELSE '{"2021-01-01 00:00:00.9"}' END FROM slots ORDER BY id;
SELECT a FROM slots WHERE id = 3 UNION SELECT ARRAY[timestamp '2021-01-01 00:00:00.9'] ORDER BY 1;
SELECT x + interval '0.5 s' FROM slots, unnest(a) x WHERE id = 3;
SELECT ARRAY[timestamp '2020-01-01 10:00:00.7']::timestamp(0)[], '{1.5}'::interval(0)[], '{3}'::interval day[];
ALTER TABLE slots ALTER d TYPE timestamptz(1)[], ALTER a TYPE timestamp[];
SELECT a, d[1] AT TIME ZONE 'UTC' FROM slots WHERE id = 1;
SELECT x.id, y.id FROM slots x JOIN slots y ON x.a = y.e OR x.a = y.a[1:1] ORDER BY 1, 2;
SELECT x.id, y.id FROM slots x JOIN slots y ON x.a = y.e::timestamp(0)[] ORDER BY 1, 2;
SELECT id FROM slots WHERE a IN (SELECT e FROM slots) ORDER BY 1;
WITH RECURSIVE r(a) AS (SELECT c::time[] FROM slots WHERE id = 3 UNION ALL SELECT a || time '01:00:00.123' FROM r WHERE cardinality(a) < 2) TABLE r;
UPDATE slots SET c = CASE WHEN id = 1 THEN c ELSE ARRAY[time '01:00:00.123'] END, d = array_fill(timestamptz '2020-01-01 10:00:00.55+00', '{1}');
SELECT c, d[1] AT TIME ZONE 'UTC', ARRAY[c, ARRAY[time '01:00:00.123']] FROM slots ORDER BY id;
CREATE TABLE extremes (id int, a timestamp(3)[], b time(0)[]);
INSERT INTO extremes VALUES (1, '{2020-01-02}', '{10:00}'), (2, '{2020-01-01,2021-01-01}', '{09:00}');
SELECT max(a) OVER (), min(a) OVER (ORDER BY id), min(b) OVER () FROM extremes ORDER BY id;
