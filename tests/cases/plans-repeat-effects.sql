-- Statements with volatile calls, user-defined functions, a query that feeds an INSERT, or writes in WITH get a generic plan from their second
-- execution on. Each execution must still make its own calls, exactly once, and read its own rows.
CREATE SEQUENCE s;
CREATE TABLE t (id int PRIMARY KEY, n int);
CREATE TABLE log (id serial, what text);
INSERT INTO t SELECT g, g * 10 FROM generate_series(1, 5000) g;

-- Volatile calls without a table, in VALUES, in a LIMIT, and below operators that the inline executor gives up on.
PREPARE next AS SELECT nextval('s');
EXECUTE next; EXECUTE next; EXECUTE next; EXECUTE next;
PREPARE listed AS SELECT * FROM (VALUES (nextval('s'), 'a'), (nextval('s'), 'b')) v;
EXECUTE listed; EXECUTE listed; EXECUTE listed;
PREPARE limited AS SELECT count(*) FROM (SELECT FROM t LIMIT nextval('s')) x;
EXECUTE limited; EXECUTE limited; EXECUTE limited;
PREPARE halfway(int) AS SELECT (SELECT nextval('s') FROM t WHERE id = $1), (SELECT count(*) FROM t WHERE n % 7 = 0);
EXECUTE halfway(1); EXECUTE halfway(2); EXECUTE halfway(0); EXECUTE halfway(3);
PREPARE paired(int) AS SELECT nextval('s'), currval('s') FROM t WHERE id <= $1;
EXECUTE paired(2); EXECUTE paired(2); EXECUTE paired(2);
PREPARE in_list AS SELECT id FROM t WHERE id IN (currval('s'), 1, 2, 3, 4) ORDER BY id DESC LIMIT 1;
EXECUTE in_list; EXECUTE in_list; EXECUTE next; EXECUTE in_list;
PREPARE fresh AS INSERT INTO log (what) SELECT gen_random_uuid() || ' ' || random();
EXECUTE fresh; EXECUTE fresh; EXECUTE fresh; EXECUTE fresh;
SELECT count(DISTINCT what) FROM log;
PREPARE configure(text) AS SELECT set_config('app.tenant', $1, false), current_setting('app.tenant');
EXECUTE configure('1'); EXECUTE configure('2'); EXECUTE configure('3');
PREPARE hold(int) AS SELECT pg_advisory_lock($1);
EXECUTE hold(1); EXECUTE hold(2); EXECUTE hold(3);
SELECT pg_advisory_unlock(3), pg_advisory_unlock(3), pg_advisory_unlock(2), pg_advisory_unlock(1);

-- The sequence is another one after DDL.
DROP SEQUENCE s;
CREATE SEQUENCE s START 500;
PREPARE by_name AS SELECT nextval('s');
EXECUTE by_name; EXECUTE by_name; EXECUTE by_name;

-- A stable function is called again in each execution, also through casts and other calls.
CREATE FUNCTION tenant() RETURNS int LANGUAGE plpgsql STABLE AS $$ BEGIN RETURN current_setting('app.tenant')::int; END $$;
CREATE FUNCTION n_of(key bigint) RETURNS int LANGUAGE plpgsql STABLE AS $$ BEGIN RETURN (SELECT 100 / (n - 70) FROM t WHERE id = key); END $$;
PREPARE own AS SELECT n FROM t WHERE id = tenant();
EXECUTE own; EXECUTE own;
SET app.tenant = 4;
EXECUTE own;
PREPARE nested(int) AS SELECT n_of($1 + 1), n_of(tenant()), n_of($1) FROM t WHERE id = $1;
EXECUTE nested(1); EXECUTE nested(2);
UPDATE t SET n = 71 WHERE id = 4;
EXECUTE nested(2); EXECUTE nested(6); EXECUTE nested(8);
-- A failing call in a branch that is not taken does not count.
PREPARE guarded(int) AS SELECT CASE WHEN n <> 70 THEN n_of($1) END FROM t WHERE id = $1;
EXECUTE guarded(6); EXECUTE guarded(8); EXECUTE guarded(7); EXECUTE guarded(9);
CREATE OR REPLACE FUNCTION tenant() RETURNS int LANGUAGE plpgsql STABLE AS $$ BEGIN RETURN 9; END $$;
EXECUTE own; EXECUTE own; EXECUTE own;

-- A function that writes runs once for each row.
TRUNCATE log;
CREATE FUNCTION noted(key int) RETURNS int LANGUAGE plpgsql AS $$ BEGIN INSERT INTO log (what) VALUES (key); RETURN key; END $$;
PREPARE note(int) AS SELECT noted(id) FROM t WHERE id = $1;
EXECUTE note(1); EXECUTE note(2); EXECUTE note(3);
PREPARE note_and_count(int) AS SELECT sum(x), (SELECT count(*) FROM t WHERE n > 100) FROM (SELECT noted(id) x FROM t WHERE id IN ($1, $1 + 1)) y;
EXECUTE note_and_count(10); EXECUTE note_and_count(20); EXECUTE note_and_count(30);
PREPARE note_and_update(int) AS UPDATE t SET n = noted(id) WHERE id = $1;
EXECUTE note_and_update(41); EXECUTE note_and_update(42); EXECUTE note_and_update(43);
SELECT count(*), count(DISTINCT what) FROM log;

-- INSERT with a query does not read its own rows, nor those of a statement trigger.
CREATE TABLE copied (id int PRIMARY KEY, n int);
PREPARE double(int) AS INSERT INTO copied SELECT id + $1, n FROM copied UNION ALL SELECT $1, 1;
EXECUTE double(10); EXECUTE double(100); EXECUTE double(1000); EXECUTE double(10000);
SELECT count(*), sum(id) FROM copied;
PREPARE batch(int[], int[]) AS INSERT INTO copied SELECT * FROM unnest($1, $2) ON CONFLICT (id) DO UPDATE SET n = excluded.n RETURNING *;
EXECUTE batch('{1,2}', '{5,6}'); EXECUTE batch('{2,3}', '{7}'); EXECUTE batch('{}', '{}'); EXECUTE batch('{3,3}', '{1,2}'); EXECUTE batch('{4}', '{8}');
PREPARE absent(int) AS INSERT INTO copied SELECT $1, 0 WHERE NOT EXISTS (SELECT FROM copied WHERE id = $1) RETURNING id;
EXECUTE absent(5); EXECUTE absent(5); EXECUTE absent(6); EXECUTE absent(6);
CREATE FUNCTION before_insert() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO log (what) VALUES ('trigger'); RETURN NULL; END $$;
CREATE TRIGGER before_insert BEFORE INSERT ON copied EXECUTE FUNCTION before_insert();
PREPARE counted(int) AS INSERT INTO copied SELECT $1, count(*) FROM log WHERE what = 'trigger' RETURNING n;
EXECUTE counted(21); EXECUTE counted(22); EXECUTE counted(23);
PREPARE in_values(int) AS INSERT INTO copied VALUES ($1, (SELECT count(*) FROM log WHERE what = 'trigger')),
  ($1 + 1, (SELECT n FROM copied WHERE id = $1 - 2)), ($1 + 500, (SELECT n FROM copied WHERE id = $1)) RETURNING n;
EXECUTE in_values(31); EXECUTE in_values(33); EXECUTE in_values(35);
PREPARE too_many(int) AS INSERT INTO copied VALUES ($1 + 700, (SELECT n FROM t WHERE id <= $1)) RETURNING n;
EXECUTE too_many(0); EXECUTE too_many(1); EXECUTE too_many(2);

-- The parts of WITH read the rows of this execution, however many there are, and none of them sees the others' writes.
CREATE TABLE moved (id int, n int);
PREPARE move(int, int) AS WITH gone AS (DELETE FROM t WHERE id BETWEEN $1 AND $2 RETURNING *), kept AS (INSERT INTO moved SELECT * FROM gone RETURNING id)
  SELECT count(*), sum(t.n), (SELECT count(*) FROM moved) FROM kept JOIN t USING (id);
EXECUTE move(101, 101); EXECUTE move(102, 104); EXECUTE move(0, 0); EXECUTE move(1000, 4000); EXECUTE move(105, 106);
PREPARE each_row(int) AS WITH changed AS (UPDATE t SET n = n + 1 WHERE id = $1 RETURNING id)
  SELECT t.id, (SELECT changed.id FROM changed WHERE changed.id >= t.id ORDER BY 1 LIMIT 1) FROM t WHERE t.id <= 3 ORDER BY 1;
EXECUTE each_row(1); EXECUTE each_row(2); EXECUTE each_row(3);
PREPARE claim AS WITH job AS (SELECT id FROM t ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED), done AS (DELETE FROM t USING job WHERE t.id = job.id RETURNING t.id)
  INSERT INTO moved SELECT id, nextval('s') FROM done RETURNING *;
EXECUTE claim; EXECUTE claim; EXECUTE claim;
BEGIN;
EXECUTE claim;
ROLLBACK;
EXECUTE claim;
ALTER TABLE moved RENAME TO old_moved;
CREATE TABLE moved (id int, n int);
EXECUTE move(107, 108); EXECUTE move(109, 109); EXECUTE move(110, 110);

-- Subqueries in RETURNING, ON CONFLICT, MERGE and policies are evaluated over the rows of each execution.
PREPARE looked_up(int, int) AS UPDATE copied SET n = n + 1 WHERE id BETWEEN $1 AND $2 RETURNING id, (SELECT t.n + $2 FROM t WHERE t.id = copied.id + 10);
EXECUTE looked_up(1, 1); EXECUTE looked_up(2, 2); EXECUTE looked_up(0, 0); EXECUTE looked_up(3, 3);
PREPARE upsert(int) AS INSERT INTO copied VALUES (1, $1) ON CONFLICT (id) DO UPDATE SET n = (SELECT n FROM t WHERE id = excluded.n)
  WHERE EXISTS (SELECT FROM t WHERE id = $1) RETURNING n;
EXECUTE upsert(11); EXECUTE upsert(12); EXECUTE upsert(101); EXECUTE upsert(13);
PREPARE merged(int) AS MERGE INTO copied USING (SELECT $1 k) x ON id = k WHEN MATCHED THEN UPDATE SET n = (SELECT n FROM t WHERE id = k + 20);
EXECUTE merged(1); EXECUTE merged(2); EXECUTE merged(3);
SELECT n FROM copied WHERE id <= 3 ORDER BY id;
DROP ROLE IF EXISTS plans_member;
CREATE ROLE plans_member;
CREATE TABLE member (tenant int, project int);
INSERT INTO member VALUES (1, 10), (2, 20);
CREATE TABLE task (project int);
ALTER TABLE task ENABLE ROW LEVEL SECURITY;
CREATE POLICY of_member ON task WITH CHECK (project IN (SELECT project FROM member WHERE tenant = current_setting('app.tenant')::int));
GRANT ALL ON member, task TO plans_member;
SET ROLE plans_member;
SET app.tenant = 1;
PREPARE add_task(int) AS INSERT INTO task VALUES ($1);
EXECUTE add_task(10); EXECUTE add_task(10); EXECUTE add_task(10); EXECUTE add_task(20);
SET app.tenant = 2;
EXECUTE add_task(10); EXECUTE add_task(20);
DELETE FROM member;
EXECUTE add_task(20);
RESET ROLE;
SELECT project, count(*) FROM task GROUP BY 1 ORDER BY 1;
DROP TABLE member, task;
DROP ROLE plans_member;

-- One part of WITH begins a volatile query, and another one continues it.
CREATE TABLE firsts (n bigint);
PREPARE continued(bigint) AS WITH v AS (SELECT nextval('s') + $1 AS n FROM generate_series(1, 3)), a AS (INSERT INTO firsts SELECT n FROM v LIMIT 1 RETURNING n)
  SELECT (SELECT n FROM a), sum(n) FROM v;
EXECUTE continued(1000); EXECUTE continued(2000); EXECUTE continued(3000);
-- The calls of one row of RETURNING belong together.
WITH changed AS (UPDATE firsts SET n = 0 RETURNING nextval('s') a, currval('s') b, (SELECT 1) c) SELECT count(*) FROM changed WHERE a = b;
-- The check of a domain runs once.
TRUNCATE log;
CREATE DOMAIN noting AS int CHECK (noted(VALUE) > 0);
PREPARE checked(int) AS SELECT (SELECT n::noting FROM t WHERE id = $1), (SELECT count(*) > 0 FROM t WHERE n % 7 = 0);
EXECUTE checked(11); EXECUTE checked(12); EXECUTE checked(13);
SELECT count(*) FROM log;
