-- A routine writes the rows of a repeated INSERT together. Nothing that it does in between may notice that.
CREATE TABLE log (id serial PRIMARY KEY, n int UNIQUE CHECK (n <> 777777), t text DEFAULT 'none', v vector(2), at date DEFAULT '2020-01-01');
DO $$ BEGIN FOR i IN 1..3000 LOOP INSERT INTO log (n, t, v) VALUES (i, 'x' || i, ARRAY[i, 1]); END LOOP; END $$;
SELECT count(*), count(*) FILTER (WHERE id = n AND t = 'x' || n AND v = ARRAY[n, 1]::vector), min(at) FROM log;
TRUNCATE log RESTART IDENTITY;
-- Queries, sequences, FOUND and ROW_COUNT see every earlier row.
CREATE FUNCTION logged() RETURNS bigint LANGUAGE plpgsql AS $$ BEGIN RETURN (SELECT count(*) FROM log); END $$;
CREATE FUNCTION observe() RETURNS SETOF text LANGUAGE plpgsql AS $$
DECLARE c int; k refcursor;
BEGIN
  FOR i IN 1..200 LOOP
    INSERT INTO log (n, t) VALUES (i, DEFAULT);
    GET DIAGNOSTICS c = ROW_COUNT;
    IF NOT FOUND OR c <> 1 THEN RETURN NEXT 'not counted'; END IF;
    IF i % 50 = 7 THEN RETURN NEXT (SELECT count(*) FROM log); END IF;
    IF i % 50 = 17 THEN RETURN NEXT lastval(); END IF;
    IF i % 50 = 27 THEN RETURN NEXT logged(); END IF;
    IF i % 50 = 37 THEN EXECUTE 'SELECT max(n) FROM log' INTO c; RETURN NEXT c; END IF;
    IF i % 50 = 47 THEN OPEN k FOR SELECT count(*) FROM log; FETCH k INTO c; CLOSE k; RETURN NEXT c; END IF;
  END LOOP;
END $$;
SELECT string_agg(x, ' ') FROM observe() x;
SELECT count(*), min(t), max(id) FROM log;
TRUNCATE log RESTART IDENTITY;
-- The error of the INSERT comes before a later one, and names its line.
CREATE FUNCTION fail(duplicate int, zero int) RETURNS void LANGUAGE plpgsql AS $$
DECLARE x int;
BEGIN
  FOR i IN 1..100 LOOP
    INSERT INTO log (n) VALUES (CASE WHEN i = duplicate THEN 1 ELSE i END);
    x := 1 / (i - zero);
  END LOOP;
END $$;
CREATE FUNCTION outcome(duplicate int, zero int) RETURNS text LANGUAGE plpgsql AS $$
DECLARE place text;
BEGIN
  PERFORM fail(duplicate, zero);
  RETURN 'none';
EXCEPTION WHEN OTHERS THEN
  GET STACKED DIAGNOSTICS place = PG_EXCEPTION_CONTEXT;
  RETURN SQLSTATE || ' ' || substring(place FROM 'fail\(integer,integer\) (line \d+)');
END $$;
SELECT outcome(30, 31), outcome(31, 30), outcome(100, 0), outcome(30, 30);
SELECT count(*) FROM log;
-- A handler sees the turn that failed, and undoes only the rows of its block.
CREATE FUNCTION handled() RETURNS int LANGUAGE plpgsql AS $$
DECLARE turn int;
BEGIN
  FOR i IN 1..30 LOOP INSERT INTO log (n) VALUES (i); END LOOP;
  BEGIN
    FOR i IN REVERSE 90..1 LOOP turn := i; INSERT INTO log (n) VALUES (i); END LOOP;
  EXCEPTION WHEN unique_violation THEN RETURN turn;
  END;
END $$;
SELECT handled();
SELECT count(*), max(n) FROM log;
TRUNCATE log;
-- COMMIT keeps the rows before it, and ROLLBACK discards them.
DO $$ BEGIN FOR i IN 1..100 LOOP
  INSERT INTO log (n) VALUES (i);
  IF i % 20 = 10 THEN COMMIT; ELSIF i % 20 = 0 THEN ROLLBACK; END IF;
END LOOP; END $$;
SELECT count(*), sum(n) FROM log;
TRUNCATE log;
-- Each row is computed with the settings of its turn.
DO $$ BEGIN FOR i IN 1..40 LOOP
  IF i % 10 = 1 THEN PERFORM set_config('app.part', i::text, true); END IF;
  INSERT INTO log (n, t) VALUES (i, current_setting('app.part'));
END LOOP; END $$;
SELECT t, min(n), max(n) FROM log GROUP BY t ORDER BY 2;
-- A record variable changes its type between turns.
TRUNCATE log;
DO $$ DECLARE r record; BEGIN FOR i IN 1..20 LOOP
  IF i = 1 THEN SELECT 1 AS a, 'one'::text AS b INTO r; ELSIF i = 11 THEN SELECT 2 AS a, 'two'::text AS b, 3 AS c INTO r; END IF;
  INSERT INTO log (n, t) VALUES (i, r.b);
END LOOP; END $$;
SELECT t, min(n), max(n) FROM log GROUP BY t ORDER BY 2;
-- A row cannot refer to a later one.
CREATE TABLE tree (id int PRIMARY KEY, parent int REFERENCES tree);
DO $$ BEGIN FOR i IN 1..20 LOOP INSERT INTO tree VALUES (i, CASE WHEN i = 8 THEN 9 END); END LOOP; END $$;
CREATE TABLE leaf (id int, tree int REFERENCES tree);
INSERT INTO tree SELECT generate_series(1, 19);
DO $$ BEGIN FOR i IN 1..20 LOOP INSERT INTO leaf VALUES (i, i); END LOOP; END $$;
DO $$ BEGIN FOR i IN 1..19 LOOP INSERT INTO leaf VALUES (i, i); END LOOP; END $$;
SELECT count(*) FROM leaf;
-- Row triggers write an audit table with partitions, as its owner.
CREATE TABLE account (id int PRIMARY KEY, name text, balance numeric(8,2), tags text[], doc jsonb);
CREATE TABLE audit (id bigserial, op text, who name, old jsonb, new jsonb, key int) PARTITION BY HASH (key);
CREATE TABLE audit0 PARTITION OF audit FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE audit1 PARTITION OF audit FOR VALUES WITH (MODULUS 2, REMAINDER 1);
CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$ BEGIN
  IF TG_OP <> 'UPDATE' OR NEW IS DISTINCT FROM OLD THEN
    INSERT INTO audit (op, who, old, new, key) VALUES (TG_OP, current_user, to_jsonb(OLD), to_jsonb(NEW), coalesce(NEW.id, OLD.id));
  END IF;
  RETURN NULL;
END $$;
CREATE TRIGGER audit AFTER INSERT OR UPDATE OR DELETE ON account FOR EACH ROW EXECUTE FUNCTION audit();
INSERT INTO account SELECT g, nullif('n' || g, 'n9'), g / 3.0, ARRAY['a', g::text], jsonb_build_object('g', g) FROM generate_series(1, 500) g;
SELECT count(*), count(*) FILTER (WHERE id = key AND who = current_user), count(old), md5(string_agg(new::text, '' ORDER BY id)) FROM audit;
UPDATE account SET balance = balance + id % 2;
DELETE FROM account WHERE id > 100;
SELECT op, count(*), md5(string_agg(concat(old, new), '' ORDER BY key)) FROM audit GROUP BY op ORDER BY op;
-- A query without FROM stands for one row of values.
CREATE TABLE history (op char(1), serial int GENERATED ALWAYS AS IDENTITY, id bigint, name varchar(4), balance float8, tags text[], doc jsonb);
CREATE OR REPLACE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  INSERT INTO history OVERRIDING USER VALUE SELECT 'U', 0, OLD.*;
  RETURN NULL;
END $$;
UPDATE account SET name = name || 'xx';
SELECT count(*), count(DISTINCT serial), min(serial), md5(string_agg(concat(op, id, name, balance, tags, doc), '' ORDER BY id)) FROM history;
UPDATE account SET name = 'y';
-- The triggers of the target see each row before the next is inserted.
CREATE TABLE seen (n int, rows bigint);
CREATE TABLE watched (n int);
CREATE FUNCTION watch() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO seen SELECT max(n), count(*) FROM watched; RETURN NULL; END $$;
CREATE TRIGGER watch AFTER INSERT ON watched EXECUTE FUNCTION watch();
DO $$ BEGIN FOR i IN 1..20 LOOP INSERT INTO watched VALUES (i); END LOOP; END $$;
SELECT count(*), count(*) FILTER (WHERE n = rows) FROM seen;
-- A function that is called for many rows, some of which it skips.
TRUNCATE log;
CREATE FUNCTION note(int) RETURNS int LANGUAGE plpgsql STRICT AS $$ BEGIN INSERT INTO log (n) VALUES ($1); RETURN $1; END $$;
SELECT count(note(CASE WHEN g % 10 <> 0 THEN g END)) FROM generate_series(1, 100) g;
SELECT count(*) FROM log;
-- Two defaults of one sequence, its last value, and the check of a variable's domain.
CREATE SEQUENCE shared;
CREATE TABLE pairs (a int DEFAULT nextval('shared'), b int DEFAULT nextval('shared'), n int);
DO $$ BEGIN FOR i IN 1..8 LOOP INSERT INTO pairs (n) VALUES (i); END LOOP; END $$;
SELECT count(*) FROM pairs WHERE b = a + 1;
TRUNCATE log RESTART IDENTITY;
DO $$ BEGIN FOR i IN 1..8 LOOP INSERT INTO log (n) VALUES (i); ASSERT pg_sequence_last_value('log_id_seq') = i; END LOOP; END $$;
CREATE DOMAIN next_number AS int CHECK (VALUE = logged() + 1);
DO $$ DECLARE x next_number := 9; BEGIN FOR i IN 9..20 LOOP x := i; INSERT INTO log (n) VALUES (x); END LOOP; END $$;
CREATE FUNCTION as_next(int) RETURNS next_number LANGUAGE plpgsql AS $$ BEGIN RETURN $1; END $$;
SELECT as_next(21 + 0 * g) FROM generate_series(1, 2) g;
SELECT as_next(22 + 0 * g) FROM generate_series(1, 2) g;
