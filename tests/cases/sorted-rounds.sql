-- An index has -0 and 0 as equal keys, and so must the rounds that read it for a volatile filter.
CREATE TABLE zeros (id int PRIMARY KEY, f float8);
INSERT INTO zeros SELECT g, CASE WHEN g % 2 = 0 THEN 0 ELSE '-0'::float8 END FROM generate_series(1, 3000) g;
CREATE INDEX ON zeros (f);
SELECT count(*) FROM (SELECT id FROM zeros WHERE CASE WHEN random() < 2 THEN id % 100 < 2 END ORDER BY f LIMIT 100) s;
SELECT count(*) FROM (SELECT id FROM zeros WHERE CASE WHEN random() < 2 THEN id % 100 < 2 END ORDER BY f DESC LIMIT 100 FOR UPDATE) s;
SELECT id FROM zeros WHERE random() < 2 ORDER BY f, id LIMIT 4;
SELECT id FROM zeros WHERE CASE WHEN random() < 2 THEN id % 1000 < 2 END ORDER BY f, id LIMIT 10;
-- The due jobs lie beyond the last round, so the complete sort finds them.
CREATE TABLE jobs (id int PRIMARY KEY, due timestamptz);
INSERT INTO jobs SELECT g, now() + CASE WHEN g IN (2, 70001, 70003, 70005) THEN interval '-1 day' ELSE '1 day' END FROM generate_series(1, 70010) g;
CREATE SEQUENCE tested;
SELECT id FROM jobs WHERE due < clock_timestamp() ORDER BY id LIMIT 3 FOR UPDATE SKIP LOCKED;
SELECT id FROM jobs WHERE due < clock_timestamp() AND nextval('tested') > 0 ORDER BY id LIMIT 3;
-- Whatever the plan, no due job is tested twice.
SELECT currval('tested') <= 4;
