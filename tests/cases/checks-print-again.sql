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
