-- Calls that read what other calls change are made row by row.
CREATE TABLE log (n serial, w text);
CREATE FUNCTION w(t text) RETURNS int LANGUAGE plpgsql AS $$ BEGIN INSERT INTO log (w) VALUES (t); RETURN 1; END $$;
CREATE FUNCTION c() RETURNS bigint LANGUAGE plpgsql AS $$ BEGIN RETURN (SELECT count(*) FROM log); END $$;
CREATE FUNCTION through(t text) RETURNS int LANGUAGE plpgsql AS $$ BEGIN RETURN w(t); END $$;
CREATE FUNCTION logged() RETURNS text LANGUAGE sql AS $$
    WITH gone AS (DELETE FROM log RETURNING *) SELECT string_agg(w, ' ' ORDER BY n) FROM gone $$;
CREATE TABLE few AS SELECT i FROM generate_series(1, 3) i;

SELECT w('a' || i), c(), through('b' || i) FROM few;
SELECT logged();
SELECT c() FROM few WHERE w('f' || i) = 1;
SELECT logged();
SELECT w('a' || i) + c() FROM few;
SELECT logged();
SELECT i FROM few WHERE i > 1 AND w('a' || i) = 1 AND w('b' || i) = 1;
SELECT logged();
SELECT CASE WHEN i > 1 THEN w('a' || i) END, coalesce(nullif(i, 2), w('b' || i)) FROM few;
SELECT logged();
SELECT i, c() FROM (SELECT i, w('x' || i) FROM few) s;
SELECT logged();
SELECT i, c() FROM (SELECT i, w('x' || i) FROM few ORDER BY 2, 1) s;
SELECT logged();
SELECT sum(w('s' || i)), sum(c()) FROM few;
SELECT logged();
SELECT * FROM (VALUES (w('a'), c()), (w('b'), c())) v;
SELECT logged();
SELECT sum(n) FROM (SELECT w('x'), c() AS n FROM (SELECT generate_series(1, 50) UNION SELECT generate_series(41, 90)) u) s;
SELECT length(logged());
PREPARE twice(text) AS SELECT w($1 || i), w('z' || i) FROM few;
EXECUTE twice('a');
EXECUTE twice('b');
EXECUTE twice('c');
SELECT logged();

CREATE TABLE t (id int, a bigint, b bigint);
INSERT INTO t SELECT i, w('i' || i), c() FROM few RETURNING *;
UPDATE t SET a = w('u'), b = c() RETURNING b;
DELETE FROM t RETURNING w('d'), c();
SELECT logged();

CREATE SEQUENCE s;
SELECT setval('s', i * 10), nextval('s') FROM few;
SELECT pg_try_advisory_lock(7), pg_advisory_unlock(7), pg_advisory_unlock(7) FROM few;
CREATE FUNCTION remember(n int) RETURNS int LANGUAGE plpgsql AS $$ BEGIN EXECUTE format('SET LOCAL app.n = %s', n); RETURN n; END $$;
SELECT remember(i), current_setting('app.n'), nextval('s'), pg_sequence_last_value('s') FROM few;
-- A table of this size is otherwise read by several threads.
CREATE TABLE many AS SELECT i FROM generate_series(1, 33000) i;
VACUUM many;
SELECT count(*) FROM (SELECT set_config('app.row', i::text, true) AS a, current_setting('app.row') AS b FROM many) s WHERE a <> b;

-- Groups of vectors that a search has found.
CREATE TABLE v (id int, v vector(2));
INSERT INTO v VALUES (1, '[0,1]'), (2, '[-0,1]'), (3, '[5,5]');
SELECT count(*) FROM ((SELECT v FROM v ORDER BY v <-> '[0,0]' LIMIT 2) UNION SELECT v FROM v WHERE id = 3) s;
-- A setting that a routine changes is read afterwards.
CREATE FUNCTION choose_tenant(v text) RETURNS text LANGUAGE plpgsql AS $$ BEGIN RETURN set_config('app.chosen', v, false); END $$;
SELECT choose_tenant('1'), current_setting('app.chosen');
SELECT choose_tenant('2'), current_setting('app.chosen');
