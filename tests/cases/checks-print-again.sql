-- A tool that compares schemas applies the printed form of a check, and must then find no difference.
CREATE TABLE t (name text, code varchar(9), n int, big bigint, price numeric, r float8, day date,
  CONSTRAINT a CHECK (name <> ''), CONSTRAINT b CHECK (length(code) > 2 AND code <> 'x'), CONSTRAINT c CHECK (n + 1 > -5 OR big < 9999999999),
  CONSTRAINT d CHECK (price >= 0), CONSTRAINT e CHECK (code IN ('a', 'b')), CONSTRAINT f CHECK (n BETWEEN 1 AND 5),
  CONSTRAINT g CHECK ((n IS DISTINCT FROM big) = (r > 0)), CONSTRAINT h CHECK (name ~ '^a' AND NOT day IS NULL),
  CONSTRAINT i CHECK (char_length(lower(code)) < n * 2));
CREATE TABLE again (LIKE t);
DO $$ DECLARE c record; BEGIN
  FOR c IN SELECT conname, pg_get_constraintdef(oid) AS sql FROM pg_constraint WHERE conrelid = 't'::regclass AND conname <> 'e' LOOP
    EXECUTE format('ALTER TABLE again ADD CONSTRAINT %I %s', c.conname, c.sql);
  END LOOP;
END $$;
SELECT conname, pg_get_constraintdef(oid), count(*) FROM pg_constraint WHERE conrelid IN ('t'::regclass, 'again'::regclass) GROUP BY 1, 2 ORDER BY 1;
SELECT pg_get_constraintdef(oid, true) FROM pg_constraint WHERE conrelid = 't'::regclass AND conname IN ('a', 'b', 'd') ORDER BY conname;
CREATE DOMAIN short AS varchar(9) CHECK (VALUE <> ''::text AND length(VALUE) < 5);
SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE contypid = 'short'::regtype;
-- A string gets a cast only where its type is certain. Each printed check must load, and accept the same rows.
CREATE TABLE many (ts timestamp, j jsonb, d date, i int, t text, ar int[], b boolean, bits bit(3));
INSERT INTO many VALUES ('2020-01-01', '{"a": {"b": "x"}}', '2020-01-02', 3, 'a', '{1}', false, '101'),
  ('2021-01-01 10:00', '{"a": 1, "b": 2}', NULL, 0, 'b', '{0}', false, '100');
CREATE FUNCTION agrees(condition text, pretty boolean) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE printed text; same boolean;
BEGIN
  EXECUTE format('ALTER TABLE many ADD CONSTRAINT c CHECK (%s) NOT VALID', condition);
  SELECT pg_get_constraintdef(oid, pretty) INTO printed FROM pg_constraint WHERE conrelid = 'many'::regclass;
  ALTER TABLE many DROP CONSTRAINT c;
  EXECUTE format('SELECT bool_and((%s) IS NOT DISTINCT FROM %s) FROM many', condition, substring(printed FROM 'CHECK (.*) NOT VALID')) INTO same;
  RETURN same;
END $$;
CREATE TABLE conditions AS SELECT unnest(ARRAY[$$ts - ts < '1 day'$$, $$ts + '1 day' > ts$$, $$j ?& '{a,b}'$$, $$j #>> '{a,b}' = 'x'$$, $$j - 'a' = '{}'$$,
  $$coalesce(d, '2020-01-01') > ts$$, $$nullif(d, '2020-01-02') IS NULL$$, $$date_trunc('day', ts) = '2020-01-01'$$, $$abs(i) > '2'$$,
  $$ts AT TIME ZONE 'utc' > '2020-06-01'$$, $$ar[1] > '0'$$, $$i || t = '3a'$$, $$i * 1.5 > '1.5'$$, $$i > -99999999999999999999$$,
  $$CASE WHEN b THEN d END > '2020-01-01'$$, $$i NOT BETWEEN 1 AND 5 AND b$$, $$ROW(i, t) IS NOT NULL$$, $$i = ANY (ARRAY[1.4, 2.6]::int[])$$,
  $$bits = '101'$$, $$ARRAY[ar[1], '2'] @> '{2}'$$]) AS condition;
DO $$ DECLARE c text; BEGIN
  FOREACH c IN ARRAY (SELECT array_agg(condition) FROM conditions) LOOP
    ASSERT agrees(c, true) AND agrees(c, false), c;
  END LOOP;
END $$;
