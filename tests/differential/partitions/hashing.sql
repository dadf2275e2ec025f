-- Rows are placed by PostgreSQL's hash functions, since a dump loads them straight into the partitions.
CREATE TABLE by_int2 (k smallint) PARTITION BY HASH (k)
CREATE TABLE by_int2_0 PARTITION OF by_int2 FOR VALUES WITH (MODULUS 3, REMAINDER 0); CREATE TABLE by_int2_1 PARTITION OF by_int2 FOR VALUES WITH (MODULUS 3, REMAINDER 1); CREATE TABLE by_int2_2 PARTITION OF by_int2 FOR VALUES WITH (MODULUS 3, REMAINDER 2)
INSERT INTO by_int2 SELECT i - 20 FROM generate_series(0, 40) i UNION ALL SELECT NULL RETURNING tableoid::regclass, k
SELECT count(*) FROM by_int2 WHERE k = (SELECT (i - 20)::smallint FROM (VALUES (7)) v (i)) OR k IS NULL
CREATE TABLE by_int8 (k bigint) PARTITION BY HASH (k)
CREATE TABLE by_int8_0 PARTITION OF by_int8 FOR VALUES WITH (MODULUS 3, REMAINDER 0); CREATE TABLE by_int8_1 PARTITION OF by_int8 FOR VALUES WITH (MODULUS 3, REMAINDER 1); CREATE TABLE by_int8_2 PARTITION OF by_int8 FOR VALUES WITH (MODULUS 3, REMAINDER 2)
INSERT INTO by_int8 SELECT (i - 20) * 3000000000 FROM generate_series(0, 40) i UNION ALL SELECT NULL RETURNING tableoid::regclass, k
SELECT count(*) FROM by_int8 WHERE k = (SELECT ((i - 20) * 3000000000)::bigint FROM (VALUES (7)) v (i)) OR k IS NULL
CREATE TABLE by_text (k text) PARTITION BY HASH (k)
CREATE TABLE by_text_0 PARTITION OF by_text FOR VALUES WITH (MODULUS 3, REMAINDER 0); CREATE TABLE by_text_1 PARTITION OF by_text FOR VALUES WITH (MODULUS 3, REMAINDER 1); CREATE TABLE by_text_2 PARTITION OF by_text FOR VALUES WITH (MODULUS 3, REMAINDER 2)
INSERT INTO by_text SELECT repeat('é', i % 3) || repeat('x', i) FROM generate_series(0, 40) i UNION ALL SELECT NULL RETURNING tableoid::regclass, k
SELECT count(*) FROM by_text WHERE k = (SELECT (repeat('é', i % 3) || repeat('x', i))::text FROM (VALUES (7)) v (i)) OR k IS NULL
CREATE TABLE by_varchar (k varchar(50)) PARTITION BY HASH (k)
CREATE TABLE by_varchar_0 PARTITION OF by_varchar FOR VALUES WITH (MODULUS 3, REMAINDER 0); CREATE TABLE by_varchar_1 PARTITION OF by_varchar FOR VALUES WITH (MODULUS 3, REMAINDER 1); CREATE TABLE by_varchar_2 PARTITION OF by_varchar FOR VALUES WITH (MODULUS 3, REMAINDER 2)
INSERT INTO by_varchar SELECT repeat('y', i) FROM generate_series(0, 40) i UNION ALL SELECT NULL RETURNING tableoid::regclass, k
SELECT count(*) FROM by_varchar WHERE k = (SELECT (repeat('y', i))::varchar(50) FROM (VALUES (7)) v (i)) OR k IS NULL
CREATE TABLE by_char (k char(8)) PARTITION BY HASH (k)
CREATE TABLE by_char_0 PARTITION OF by_char FOR VALUES WITH (MODULUS 3, REMAINDER 0); CREATE TABLE by_char_1 PARTITION OF by_char FOR VALUES WITH (MODULUS 3, REMAINDER 1); CREATE TABLE by_char_2 PARTITION OF by_char FOR VALUES WITH (MODULUS 3, REMAINDER 2)
INSERT INTO by_char SELECT i::text FROM generate_series(0, 40) i UNION ALL SELECT NULL RETURNING tableoid::regclass, k
SELECT count(*) FROM by_char WHERE k = (SELECT (i::text)::char(8) FROM (VALUES (7)) v (i)) OR k IS NULL
CREATE TABLE by_uuid (k uuid) PARTITION BY HASH (k)
CREATE TABLE by_uuid_0 PARTITION OF by_uuid FOR VALUES WITH (MODULUS 3, REMAINDER 0); CREATE TABLE by_uuid_1 PARTITION OF by_uuid FOR VALUES WITH (MODULUS 3, REMAINDER 1); CREATE TABLE by_uuid_2 PARTITION OF by_uuid FOR VALUES WITH (MODULUS 3, REMAINDER 2)
INSERT INTO by_uuid SELECT md5(i::text)::uuid FROM generate_series(0, 40) i UNION ALL SELECT NULL RETURNING tableoid::regclass, k
SELECT count(*) FROM by_uuid WHERE k = (SELECT (md5(i::text)::uuid)::uuid FROM (VALUES (7)) v (i)) OR k IS NULL
CREATE TABLE by_date (k date) PARTITION BY HASH (k)
CREATE TABLE by_date_0 PARTITION OF by_date FOR VALUES WITH (MODULUS 3, REMAINDER 0); CREATE TABLE by_date_1 PARTITION OF by_date FOR VALUES WITH (MODULUS 3, REMAINDER 1); CREATE TABLE by_date_2 PARTITION OF by_date FOR VALUES WITH (MODULUS 3, REMAINDER 2)
INSERT INTO by_date SELECT '1999-12-20'::date + i FROM generate_series(0, 40) i UNION ALL SELECT NULL RETURNING tableoid::regclass, k
SELECT count(*) FROM by_date WHERE k = (SELECT ('1999-12-20'::date + i)::date FROM (VALUES (7)) v (i)) OR k IS NULL
CREATE TABLE by_timestamptz (k timestamptz) PARTITION BY HASH (k)
CREATE TABLE by_timestamptz_0 PARTITION OF by_timestamptz FOR VALUES WITH (MODULUS 3, REMAINDER 0); CREATE TABLE by_timestamptz_1 PARTITION OF by_timestamptz FOR VALUES WITH (MODULUS 3, REMAINDER 1); CREATE TABLE by_timestamptz_2 PARTITION OF by_timestamptz FOR VALUES WITH (MODULUS 3, REMAINDER 2)
INSERT INTO by_timestamptz SELECT '1999-12-20'::timestamptz + i * interval '25 hours' FROM generate_series(0, 40) i UNION ALL SELECT NULL RETURNING tableoid::regclass, k
SELECT count(*) FROM by_timestamptz WHERE k = (SELECT ('1999-12-20'::timestamptz + i * interval '25 hours')::timestamptz FROM (VALUES (7)) v (i)) OR k IS NULL
CREATE TABLE by_time (k time) PARTITION BY HASH (k)
CREATE TABLE by_time_0 PARTITION OF by_time FOR VALUES WITH (MODULUS 3, REMAINDER 0); CREATE TABLE by_time_1 PARTITION OF by_time FOR VALUES WITH (MODULUS 3, REMAINDER 1); CREATE TABLE by_time_2 PARTITION OF by_time FOR VALUES WITH (MODULUS 3, REMAINDER 2)
INSERT INTO by_time SELECT '00:00'::time + i * interval '7 min' FROM generate_series(0, 40) i UNION ALL SELECT NULL RETURNING tableoid::regclass, k
SELECT count(*) FROM by_time WHERE k = (SELECT ('00:00'::time + i * interval '7 min')::time FROM (VALUES (7)) v (i)) OR k IS NULL
CREATE TABLE by_numeric (k numeric) PARTITION BY HASH (k)
CREATE TABLE by_numeric_0 PARTITION OF by_numeric FOR VALUES WITH (MODULUS 3, REMAINDER 0); CREATE TABLE by_numeric_1 PARTITION OF by_numeric FOR VALUES WITH (MODULUS 3, REMAINDER 1); CREATE TABLE by_numeric_2 PARTITION OF by_numeric FOR VALUES WITH (MODULUS 3, REMAINDER 2)
INSERT INTO by_numeric SELECT (i - 20) * 125.25 FROM generate_series(0, 40) i UNION ALL SELECT NULL RETURNING tableoid::regclass, k
SELECT count(*) FROM by_numeric WHERE k = (SELECT ((i - 20) * 125.25)::numeric FROM (VALUES (7)) v (i)) OR k IS NULL
CREATE TABLE by_float8 (k float8) PARTITION BY HASH (k)
CREATE TABLE by_float8_0 PARTITION OF by_float8 FOR VALUES WITH (MODULUS 3, REMAINDER 0); CREATE TABLE by_float8_1 PARTITION OF by_float8 FOR VALUES WITH (MODULUS 3, REMAINDER 1); CREATE TABLE by_float8_2 PARTITION OF by_float8 FOR VALUES WITH (MODULUS 3, REMAINDER 2)
INSERT INTO by_float8 SELECT (i - 20) / 4.0 FROM generate_series(0, 40) i UNION ALL SELECT NULL RETURNING tableoid::regclass, k
SELECT count(*) FROM by_float8 WHERE k = (SELECT ((i - 20) / 4.0)::float8 FROM (VALUES (7)) v (i)) OR k IS NULL
CREATE TABLE by_float4 (k real) PARTITION BY HASH (k)
CREATE TABLE by_float4_0 PARTITION OF by_float4 FOR VALUES WITH (MODULUS 3, REMAINDER 0); CREATE TABLE by_float4_1 PARTITION OF by_float4 FOR VALUES WITH (MODULUS 3, REMAINDER 1); CREATE TABLE by_float4_2 PARTITION OF by_float4 FOR VALUES WITH (MODULUS 3, REMAINDER 2)
INSERT INTO by_float4 SELECT (i - 20) / 4.0 FROM generate_series(0, 40) i UNION ALL SELECT NULL RETURNING tableoid::regclass, k
SELECT count(*) FROM by_float4 WHERE k = (SELECT ((i - 20) / 4.0)::real FROM (VALUES (7)) v (i)) OR k IS NULL
CREATE TABLE by_bool (k bool) PARTITION BY HASH (k)
CREATE TABLE by_bool_0 PARTITION OF by_bool FOR VALUES WITH (MODULUS 3, REMAINDER 0); CREATE TABLE by_bool_1 PARTITION OF by_bool FOR VALUES WITH (MODULUS 3, REMAINDER 1); CREATE TABLE by_bool_2 PARTITION OF by_bool FOR VALUES WITH (MODULUS 3, REMAINDER 2)
INSERT INTO by_bool SELECT i % 2 = 0 FROM generate_series(0, 40) i UNION ALL SELECT NULL RETURNING tableoid::regclass, k
SELECT count(*) FROM by_bool WHERE k = (SELECT (i % 2 = 0)::bool FROM (VALUES (7)) v (i)) OR k IS NULL
CREATE TABLE by_interval (k interval) PARTITION BY HASH (k)
CREATE TABLE by_interval_0 PARTITION OF by_interval FOR VALUES WITH (MODULUS 3, REMAINDER 0); CREATE TABLE by_interval_1 PARTITION OF by_interval FOR VALUES WITH (MODULUS 3, REMAINDER 1); CREATE TABLE by_interval_2 PARTITION OF by_interval FOR VALUES WITH (MODULUS 3, REMAINDER 2)
INSERT INTO by_interval SELECT i * interval '1 month 3 days 1 sec' FROM generate_series(0, 40) i UNION ALL SELECT NULL RETURNING tableoid::regclass, k
SELECT count(*) FROM by_interval WHERE k = (SELECT (i * interval '1 month 3 days 1 sec')::interval FROM (VALUES (7)) v (i)) OR k IS NULL
CREATE TABLE by_bytea (k bytea) PARTITION BY HASH (k)
CREATE TABLE by_bytea_0 PARTITION OF by_bytea FOR VALUES WITH (MODULUS 3, REMAINDER 0); CREATE TABLE by_bytea_1 PARTITION OF by_bytea FOR VALUES WITH (MODULUS 3, REMAINDER 1); CREATE TABLE by_bytea_2 PARTITION OF by_bytea FOR VALUES WITH (MODULUS 3, REMAINDER 2)
INSERT INTO by_bytea SELECT decode(repeat('ab', i), 'hex') FROM generate_series(0, 40) i UNION ALL SELECT NULL RETURNING tableoid::regclass, k
SELECT count(*) FROM by_bytea WHERE k = (SELECT (decode(repeat('ab', i), 'hex'))::bytea FROM (VALUES (7)) v (i)) OR k IS NULL
CREATE TABLE by_two (a int, b text) PARTITION BY HASH (a, b)
CREATE TABLE by_two_0 PARTITION OF by_two FOR VALUES WITH (MODULUS 3, REMAINDER 0); CREATE TABLE by_two_1 PARTITION OF by_two FOR VALUES WITH (MODULUS 3, REMAINDER 1); CREATE TABLE by_two_2 PARTITION OF by_two FOR VALUES WITH (MODULUS 3, REMAINDER 2)
INSERT INTO by_two SELECT nullif(i % 5, 0), nullif(i % 7, 0)::text FROM generate_series(0, 34) i RETURNING tableoid::regclass, *
SELECT * FROM by_two WHERE a IN (1, 2) AND b = '3'
SELECT * FROM by_two WHERE a IS NULL AND b = '3'
SELECT * FROM by_two WHERE a = 1
