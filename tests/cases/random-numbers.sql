-- A seed gives the numbers that it gives in PostgreSQL.
SELECT setseed(0.42);
SELECT random();
SELECT i, random() FROM generate_series(1, 5) i;
SELECT setseed(-1);
SELECT sum(floor(random() * 1000)) FROM generate_series(1, 20000);
SELECT setseed(0);
SELECT round(random_normal()::numeric, 9);
SELECT round(random_normal(10, 2)::numeric, 9);
SELECT round(random_normal(stddev => 5)::numeric, 9);
SELECT round(random_normal(mean => 5)::numeric, 9);
SELECT round(random_normal(m)::numeric, 9) FROM (VALUES (1), (NULL), (3)) v (m);
SELECT setseed(NULL) IS NULL, random_normal(NULL) IS NULL;
SELECT setseed(1.5);
SELECT setseed('NaN');

-- A rollback does not take the seed back, and a function draws from the same numbers.
BEGIN;
SELECT setseed(0.5);
ROLLBACK;
CREATE FUNCTION roll() RETURNS int LANGUAGE plpgsql AS $$ BEGIN RETURN 1 + floor(random() * 6); END $$;
SELECT roll() FROM generate_series(1, 6);
DO $$ BEGIN PERFORM setseed(0.25); END $$;
CREATE TABLE draws (id int PRIMARY KEY, x float8 DEFAULT random());
INSERT INTO draws (id) SELECT generate_series(1, 10);
SELECT id FROM draws ORDER BY x;
SELECT setseed(0.25);
SELECT id FROM draws ORDER BY random() LIMIT 4;
SELECT setseed(0.5);
SELECT id FROM draws ORDER BY -ln(1 - random()) / id LIMIT 4;

SELECT array(SELECT unnest(array_shuffle(ARRAY[3, NULL, 1, 2])) ORDER BY 1);
SELECT count(DISTINCT array_shuffle(ARRAY['a', 'b', 'c'])) FROM generate_series(1, 1000);
SELECT count(DISTINCT array_sample(ARRAY[1, 2, 3, 4], 2)) FROM generate_series(1, 2000);
SELECT n, cardinality(array_sample(a, n)), array_sample(a, n) <@ a
FROM (VALUES (ARRAY[1, 2, 3], 0), (ARRAY[4, 5], 2), (NULL, 7), (ARRAY[6], NULL), ('{}', 0)) v (a, n);
SELECT array_sample(ARRAY[1, 2], 3);
SELECT array_sample(ARRAY[1, 2], -1);
SELECT array_shuffle('{}'::int[]), array_shuffle(NULL::text[]), pg_typeof(array_shuffle(ARRAY[now()]));
