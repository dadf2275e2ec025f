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

-- Loops draw the same numbers, also in expressions that are evaluated natively for some of them only.
CREATE FUNCTION token(n int) RETURNS text LANGUAGE plpgsql AS $$
DECLARE chars text := 'abcdefghij'; words text[] := '{x,y,z}'; s text := ''; total float8 := 0; counts int[] := '{0,0,0}'; k int;
BEGIN
  FOR i IN 1..n LOOP
    s := s || substr(chars, 1 + floor(random() * length(chars))::int, 1) || chr(65 + (random() * 25)::int);
    s := s || words[1 + random() * 2] || substring(chars FROM ceiling(random() * 10)::int FOR 1) || right(chars, trunc(random() * 3)::int);
    s := s || upper(substr('aé', 1 + round(random())::int, 1));
    k := random() * 2 + 1;
    counts[k] := counts[k] + 1;
    counts[1 + (random() * 2)::int] := counts[1] + random() * 9;
    IF random() < 0.3 THEN total := total + random(); total := total * 2;
    ELSIF random() < 0.5 THEN total := exp(random());
    ELSIF sqrt(random()) > 0.5 THEN s := s || '.';
    END IF;
  END LOOP;
  RETURN concat_ws(' ', s, round(total::numeric, 9), counts);
END $$;
SELECT setseed(0.25);
SELECT token(12);
SELECT md5(token(500));
SELECT token(2) FROM generate_series(1, 12);
SELECT random();
CREATE FUNCTION rounded(x float8) RETURNS text LANGUAGE plpgsql AS $$
DECLARE small smallint; n int; r float8; t float8;
BEGIN
  FOR i IN 1..3 LOOP n := x; small := (x * i)::int; r := round(x); t := trunc(x); END LOOP;
  RETURN concat_ws(' ', n, small, r, t);
END $$;
SELECT rounded(x) FROM unnest('{0.5,1.5,2.5,-0.5,-2.5,-0.2,7.7,NULL}'::float8[]) x;
SELECT rounded(20000);
DO $$ DECLARE n int; f float8 := 1; BEGIN LOOP n := f; f := f * 10; END LOOP; END $$;
DO $$ DECLARE s text; BEGIN FOR i IN REVERSE 3..0 LOOP s := chr(i); END LOOP; END $$;
