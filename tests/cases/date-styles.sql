-- DateStyle and IntervalStyle change the text of values, but neither JSON nor the meaning of stored definitions.
SET timezone = 'Europe/Berlin';
CREATE TABLE moments (d date, t timestamp, z timestamptz);
INSERT INTO moments VALUES ('2024-03-09', '2024-03-09 07:08:09.25', '2024-07-01 22:30+00'),
    ('0044-03-15 BC', '0044-03-15 12:00 BC', '2150-01-05 00:00+00'), ('infinity', '-infinity', 'infinity');
PREPARE shown AS SELECT m, d::text, ARRAY[t], tstzrange(z, NULL), to_json(m),
    d::text::date = d AND t::text::timestamp = t AND z::text::timestamptz = z FROM moments m ORDER BY m.d;
EXECUTE shown;
SET datestyle = sql; SHOW datestyle; EXECUTE shown;
SET datestyle = dmy; SHOW datestyle; EXECUTE shown;
SET datestyle = postgres; SHOW datestyle; EXECUTE shown;
SET datestyle = us; SHOW datestyle; EXECUTE shown;
SET datestyle = german; SHOW datestyle; EXECUTE shown;
COPY (SELECT * FROM moments ORDER BY d) TO STDOUT;
-- IST prints for India, but is read as Israel.
SET timezone = 'Asia/Kolkata';
CREATE VIEW fixed AS SELECT date '02.03.2024' AS d, timestamptz '02.03.2024 10:00' AS z;
CREATE TABLE defaults (d date DEFAULT '02.03.2024', z timestamptz DEFAULT '02.03.2024 10:00') PARTITION BY LIST (d);
CREATE TABLE march PARTITION OF defaults FOR VALUES IN ('02.03.2024');
PREPARE echo (timestamptz) AS SELECT $1;
EXECUTE echo (timestamptz '2024-01-01 00:00+00');
SELECT json_populate_record(m, '{"d": "2020-01-02"}') FROM moments m WHERE d = '2024-03-09';
SELECT jsonb_path_query('"2024-03-09"', '$.datetime()'), jsonb_build_object(d, z) FROM fixed;
SELECT json_object_agg(d, z) FROM fixed;
SET datestyle = 'default, ymd'; SHOW datestyle;
SELECT date 'March 9, 2024', date '24 Mar 09';
SET datestyle = 'roman';
RESET datestyle;
SELECT * FROM fixed;
INSERT INTO defaults DEFAULT VALUES RETURNING *;

CREATE TABLE spans (n serial, i interval);
INSERT INTO spans (i) VALUES ('0'), ('1 s'), ('-1 s'), ('1.5 s'), ('-14 mon'), ('3 days'), ('-3 days -04:05:06.5'),
    ('1 mon -1 day'), ('-1 day +1 s'), ('1 year 1 min'), ('-1 mon -1 hour'), ('100:00');
PREPARE spans AS SELECT i, to_json(i), i::text::interval = i FROM spans ORDER BY n;
SET intervalstyle = postgres_verbose; EXECUTE spans;
CREATE VIEW mixed AS SELECT interval '-2 03:00', interval '-2 3' day to hour AS fields;
SET intervalstyle = sql_standard; EXECUTE spans;
CREATE VIEW negative AS SELECT interval '-2 03:00', interval '-2 3' day to hour AS fields;
SELECT interval '-2 days 3 hours', interval '-2 days +3 hours', interval '-1-6 2 days';
SELECT * FROM mixed, negative;
RESET intervalstyle;
SELECT * FROM mixed, negative;
SELECT interval '200000000 years';
SELECT interval '0.5 decades 2147483640 months';
SELECT interval '3000000000 months';
