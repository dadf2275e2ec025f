-- A function with an effect runs for each row of its subquery, even if nothing reads its column.
CREATE SEQUENCE s;
CREATE TABLE t (id int PRIMARY KEY);
INSERT INTO t SELECT generate_series(1, 10);
SELECT count(*) FROM (SELECT nextval('s') FROM t) drawn;
SELECT currval('s');
SELECT id FROM (SELECT nextval('s'), id FROM t) drawn WHERE id = 5;
SELECT id FROM (SELECT nextval('s'), id FROM t ORDER BY id) drawn LIMIT 1;
SELECT currval('s');
SELECT count(*) FROM (SELECT max(nextval('s')) FROM t) drawn;
CREATE VIEW numbered AS SELECT nextval('s'), id FROM t;
SELECT id FROM numbered WHERE id < 3 ORDER BY id;
SELECT currval('s');
WITH moved AS (SELECT setval('s', 100)) SELECT 1 FROM moved;
WITH unread AS (SELECT setval('s', 200)) SELECT EXISTS (SELECT nextval('s') FROM t);
SELECT nextval('s');
SELECT count(*) FROM (SELECT pg_advisory_lock(id) FROM t WHERE id <= 3) locked;
SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid();
PREPARE tagged AS WITH tag AS (SELECT set_config('app.tag', $1, false)) SELECT count(*) FROM tag, t;
EXECUTE tagged('a');
SELECT current_setting('app.tag');
EXECUTE tagged('b');
EXECUTE tagged('c');
SELECT current_setting('app.tag');
-- Unread columns without effects are not computed.
SELECT count(*) FROM (SELECT 1 / (id - 3), nextval('s') FROM t) drawn;
SELECT count(*) FROM (SELECT id, nextval('s') n FROM t UNION ALL SELECT 1, 2) drawn;
SELECT count(*) FROM (SELECT 1 / (id - 3), sum(nextval('s')) OVER () FROM t) drawn;
SELECT count(*) FROM (SELECT n, id FROM (SELECT 1 / (id - 3), nextval('s') n, id FROM t) drawn JOIN t USING (id)) joined;
SELECT currval('s');
-- EXISTS stops at its first row.
SELECT pg_advisory_unlock_all();
SELECT 1 WHERE EXISTS (SELECT FROM (SELECT pg_try_advisory_lock(id) FROM t) locked);
SELECT 1 WHERE NOT EXISTS (SELECT FROM t WHERE pg_try_advisory_lock(id + 100));
SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid();
SELECT pg_advisory_unlock_all();
