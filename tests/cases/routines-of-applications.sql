-- Forms that triggers, job queues and test suites use in their functions.
CREATE TABLE t (id int PRIMARY KEY, g int);
CREATE TABLE seen (what text);
CREATE FUNCTION listed() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE names text := '';
BEGIN
    FOR i IN array_lower(TG_ARGV, 1) .. array_upper(TG_ARGV, 1) LOOP names := names || i || TG_ARGV[i]; END LOOP;
    INSERT INTO seen SELECT concat_ws(' ', names, TG_ARGV[1:], TG_ARGV[:0], TG_ARGV[0:1], TG_ARGV[:], array_position(TG_ARGV, 'b'),
        array_length(TG_ARGV, 1), ARRAY(SELECT TG_ARGV[i] FROM generate_subscripts(TG_ARGV, 1) i), ARRAY(SELECT generate_subscripts(TG_ARGV, 1)));
    RETURN NEW;
END $$;
CREATE TRIGGER listed BEFORE INSERT ON t FOR EACH ROW WHEN (NEW.id = 1) EXECUTE FUNCTION listed('a', 'b', 'c');
INSERT INTO t SELECT g, g FROM generate_series(1, 50) g;
SELECT * FROM seen;
-- A query whose first row is wanted stops there.
CREATE FUNCTION picked() RETURNS int LANGUAGE sql AS 'SELECT id FROM t WHERE id > 10 AND pg_try_advisory_xact_lock(77, id)';
BEGIN;
DO $$ DECLARE x int; BEGIN SELECT id INTO x FROM t WHERE id <= 10 AND pg_try_advisory_xact_lock(77, id); END $$;
SELECT picked() > 10;
SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND classid = 77 AND pid = pg_backend_pid();
COMMIT;
CREATE FUNCTION checked(x int) RETURNS boolean LANGUAGE plpgsql STABLE AS 'BEGIN RETURN 1 / (3 - x) >= 0; END';
CREATE FUNCTION first_checked() RETURNS int LANGUAGE plpgsql
    AS 'DECLARE x int; BEGIN SELECT i INTO x FROM generate_series(1, 5) i WHERE checked(i); RETURN x; END';
SELECT first_checked();
-- A filter sees the setting that the select list has made for the row before.
CREATE FUNCTION may_go(x int) RETURNS boolean LANGUAGE plpgsql STABLE AS $$ BEGIN RETURN current_setting('app.x', true) IS DISTINCT FROM 'stop'; END $$;
SELECT count(*), max(s) FROM (SELECT set_config('app.x', CASE i WHEN 100 THEN 'stop' ELSE 'go' END, true) s FROM generate_series(1, 200) i WHERE may_go(i) LIMIT 150) s;
-- A condition that is NULL guards the next one.
CREATE TABLE embedded (id int PRIMARY KEY, model int, v vector);
INSERT INTO embedded VALUES (1, 1, '[1,0]'), (2, NULL, '[1,2,3]');
CREATE TABLE incoming AS SELECT id, 1 AS model, '[1,1]'::vector AS v FROM embedded;
INSERT INTO embedded AS e SELECT * FROM incoming ON CONFLICT (id) DO UPDATE SET v = excluded.v
    WHERE e.model = excluded.model AND e.v <-> excluded.v < 2 RETURNING id;
MERGE INTO embedded e USING incoming i ON e.id = i.id WHEN MATCHED AND e.model = i.model AND e.v <-> i.v < 2 THEN DELETE;
SELECT id FROM embedded;
-- The fields of a parameter.
CREATE FUNCTION added(t) RETURNS void LANGUAGE sql AS 'INSERT INTO t VALUES ($1.*)';
SELECT added((80, 1));
DO $$ DECLARE r t := (81, 2); BEGIN EXECUTE 'INSERT INTO t SELECT $1.*' USING r; END $$;
SELECT global.* FROM t global JOIN t other USING (id) WHERE id >= 80 ORDER BY 1;
-- A schema before pg_catalog overrides its functions, and a definition keeps the one that it was made with.
CREATE SCHEMA mock;
CREATE FUNCTION mock.now() RETURNS timestamptz LANGUAGE sql AS $$ SELECT timestamptz '2000-06-01Z' $$;
CREATE VIEW real_time AS SELECT now() > '2020-01-01' AS is_late;
CREATE FUNCTION is_late() RETURNS boolean LANGUAGE sql SECURITY DEFINER RETURN now() > '2020-01-01';
CREATE FUNCTION lowered(a varchar) RETURNS text LANGUAGE sql SECURITY DEFINER RETURN lower(a);
CREATE FUNCTION mock.lower(varchar) RETURNS text LANGUAGE sql RETURN 'other';
ALTER FUNCTION mock.lower OWNER TO pg_monitor;
SET search_path = mock, public;
SELECT now() > '2020-01-01';
SET search_path = mock, pg_catalog, public;
SELECT now() > '2020-01-01', pg_catalog.now() > '2020-01-01', is_late, is_late(), lowered('B') FROM real_time;
CREATE VIEW public.mock_time AS SELECT now() > '2020-01-01' AS is_late;
RESET search_path;
SELECT now() > '2020-01-01', is_late FROM mock_time;
SELECT to_regproc('lower'), to_regoper('+'), to_char(timestamp '2020-03-04 05:06:07', 'YYYY-MM-DDThh24:mi:ss DDth');
-- A parameter has no precision.
CREATE DOMAIN price AS numeric(5, 2);
CREATE TABLE item (cost price, ratio real, name text);
INSERT INTO item VALUES (2.5, 0.1, 'abc');
PREPARE by_cost(price, numeric(5, 2)) AS SELECT cost, $2 FROM item WHERE cost = $1 AND cost < $2;
EXECUTE by_cost(2.5, 2.501);
-- The printed definition of a view has its meaning.
CREATE VIEW tests AS SELECT ratio IN (0.1, 0.2) AS a, ratio IN (0.1) AS b, name NOT LIKE ALL ('{b%,c%}') AS c, name ILIKE ALL (ARRAY['A%', '%x']) AS d FROM item;
DO $$ BEGIN EXECUTE 'CREATE VIEW printed AS ' || pg_get_viewdef('tests'); END $$;
SELECT * FROM tests UNION ALL SELECT * FROM printed;
