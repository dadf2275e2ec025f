-- A value of a table's row type fulfils the domains of the table's columns.
CREATE DOMAIN positive AS int CHECK (VALUE > 0);
CREATE TABLE t (gone int, a positive, b int, list positive[]);
ALTER TABLE t DROP COLUMN gone;
SELECT jsonb_populate_record(NULL::t, '{"a": -1}');
SELECT * FROM jsonb_populate_recordset(NULL::t, '[{"a": 1}, {"list": [1, -1]}]');
SELECT * FROM jsonb_populate_recordset(NULL::t, '[{"a": 1}, {"b": -1}]');
SELECT ROW(-1, 1, NULL)::t;
SELECT '(-1,1,)'::t;
SELECT ARRAY[ROW(1, 1, NULL), ROW(0, 1, NULL)]::t[];

-- Stored rows are not checked again.
CREATE FUNCTION nothing() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RETURN NULL; END $$;
CREATE TRIGGER nothing AFTER DELETE ON t FOR EACH ROW EXECUTE FUNCTION nothing();
INSERT INTO t VALUES (500, 1, NULL);
ALTER DOMAIN positive ADD CHECK (VALUE < 100) NOT VALID;
CREATE FUNCTION stored() RETURNS t LANGUAGE plpgsql AS
$$ DECLARE r t%ROWTYPE; BEGIN SELECT * INTO r FROM t; r.b := 2; RETURN jsonb_populate_record(r, '{"b": 3}'); END $$;
SELECT stored(), x::t, jsonb_populate_record(x, '{"b": 4}') FROM t x;
SELECT ROW(500, 1, NULL)::t;
DELETE FROM t RETURNING a;

-- A variable of a table's row type checks the values that are assigned to it.
CREATE FUNCTION assigned(how text, n int) RETURNS text LANGUAGE plpgsql AS $$
DECLARE r t%ROWTYPE;
BEGIN
    CASE how
        WHEN 'field' THEN r.a := n;
        WHEN 'list' THEN r.list := ARRAY[1, n];
        WHEN 'row' THEN r := ROW(n, 1, NULL);
        WHEN 'into' THEN SELECT n, 1 INTO r;
        WHEN 'fields' THEN SELECT 1, n INTO r.b, r.a;
        WHEN 'loop' THEN FOR r IN SELECT n, 1 LOOP END LOOP;
    END CASE;
    RETURN r;
EXCEPTION WHEN check_violation THEN RETURN 'refused';
END $$;
SELECT how, assigned(how, 1), assigned(how, -1) FROM unnest('{field,list,row,into,fields,loop}'::text[]) how;
SELECT count(*) FROM generate_series(-20, 79) n WHERE assigned('field', n) = 'refused';
CREATE FUNCTION negate() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.a := -NEW.a; NEW.a := -NEW.a; RETURN NEW; END $$;
CREATE TRIGGER negate BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION negate();
INSERT INTO t VALUES (1, 1, NULL);

-- A record takes the domains of the row that it holds.
CREATE DOMAIN price AS numeric(10, 2) CHECK (VALUE > 0);
CREATE TYPE pair AS (a positive, b int);
CREATE FUNCTION in_record(how text, n int) RETURNS text LANGUAGE plpgsql AS $$
DECLARE r record; other record; c CURSOR FOR SELECT * FROM t;
BEGIN
    CASE how
        WHEN 'into' THEN SELECT * INTO r FROM t;
        WHEN 'loop' THEN FOR r IN SELECT b, a FROM t LOOP END LOOP;
        WHEN 'cast' THEN SELECT 1::positive AS a INTO r;
        WHEN 'numeric' THEN SELECT 1::price AS a INTO r;
        WHEN 'execute' THEN EXECUTE 'SELECT a FROM t WHERE b > ' || -abs(n) INTO r;
        WHEN 'fetch' THEN OPEN c; FETCH c INTO r; CLOSE c;
        WHEN 'copy' THEN SELECT * INTO other FROM t; r := other;
        WHEN 'composite' THEN r := ROW(1, 1)::pair;
        WHEN 'table' THEN r := ROW(1, 1, NULL)::t;
    END CASE;
    r.a := n;
    RETURN 'accepted';
EXCEPTION WHEN check_violation THEN RETURN 'refused';
END $$;
SELECT how, in_record(how, 2), in_record(how, -1)
FROM unnest('{into,loop,cast,numeric,execute,fetch,copy,composite,table}'::text[]) how;
SELECT count(*) FROM generate_series(-20, 79) n WHERE in_record('execute', n) = 'refused';
DO $$ DECLARE r record; BEGIN SELECT * INTO r FROM t; r.list := ARRAY[1, -1]; END $$;
DO $$ DECLARE r record; BEGIN SELECT * INTO r FROM t; SELECT -1, -1 INTO r.b, r.a; END $$;
DO $$ DECLARE r record; BEGIN SELECT * INTO r FROM t; r.b := -1; r.a := NULL; END $$;
DO $$ DECLARE r record; BEGIN SELECT a INTO r FROM t; SELECT a + 0 AS a INTO r FROM t; r.a := -1; END $$;

-- So does a record from a statement that writes, or from the cursor of another routine.
CREATE TABLE written (a positive, b int);
CREATE FUNCTION opened() RETURNS refcursor LANGUAGE plpgsql AS $$ DECLARE c refcursor; BEGIN OPEN c FOR SELECT * FROM written; RETURN c; END $$;
CREATE FUNCTION from_elsewhere(how text, n int) RETURNS text LANGUAGE plpgsql AS $$
DECLARE r record; c refcursor;
BEGIN
    CASE how
        WHEN 'insert' THEN INSERT INTO written VALUES (1, 1) RETURNING * INTO r;
        WHEN 'update' THEN FOR r IN UPDATE written SET b = 2 RETURNING b, a LOOP END LOOP;
        WHEN 'with' THEN WITH added AS (INSERT INTO written VALUES (1, 3)) UPDATE written SET b = 4 WHERE b = 2 RETURNING a INTO r;
        WHEN 'cursor' THEN c := opened(); FETCH c INTO r; CLOSE c;
        WHEN 'delete' THEN DELETE FROM written WHERE b = 4 RETURNING a INTO r;
    END CASE;
    r.a := n;
    RETURN 'accepted';
EXCEPTION WHEN check_violation THEN RETURN 'refused';
END $$;
SELECT how, from_elsewhere(how, -1), from_elsewhere(how, 2) FROM unnest('{insert,update,with,cursor,delete}'::text[]) how;

-- Rows of two queries differ only in their domains. The first call has none, because PostgreSQL keeps the plan of its assignment.
CREATE FUNCTION of_either(n int) RETURNS text LANGUAGE plpgsql STABLE AS $$
DECLARE r record;
BEGIN
    IF n % 2 = 0 THEN SELECT a + 0 AS a INTO r FROM t; ELSE SELECT a INTO r FROM t; END IF;
    r.a := -1;
    RETURN 'accepted';
EXCEPTION WHEN check_violation THEN RETURN 'refused';
END $$;
SELECT of_either(n), count(*) FROM generate_series(0, 199) n GROUP BY 1 ORDER BY 1;
