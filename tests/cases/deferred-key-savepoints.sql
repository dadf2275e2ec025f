-- A rollback to a savepoint forgets the duplicates of a deferred key that it undoes, and keeps the others.
CREATE TABLE t (a int UNIQUE DEFERRABLE INITIALLY DEFERRED, note text);
INSERT INTO t VALUES (1, 'old');
BEGIN;
SAVEPOINT p;
INSERT INTO t VALUES (1, 'new');
ROLLBACK TO p;
ALTER TABLE t ADD b int;
COMMIT;
-- The check has passed before the savepoint.
BEGIN;
SAVEPOINT p;
INSERT INTO t VALUES (1, 'new');
DELETE FROM t WHERE note = 'old';
SET CONSTRAINTS ALL IMMEDIATE;
SAVEPOINT q;
ROLLBACK TO q;
ALTER TABLE t ADD c int;
COMMIT;
-- The duplicate is older than the savepoint.
BEGIN;
INSERT INTO t VALUES (1, 'again');
SAVEPOINT p;
INSERT INTO t VALUES (1, 'third');
ROLLBACK TO p;
COMMIT;
-- The rollback undoes the correction, after the check has passed.
BEGIN;
INSERT INTO t VALUES (1, 'again');
SAVEPOINT p;
DELETE FROM t WHERE note = 'again';
SET CONSTRAINTS ALL IMMEDIATE;
ROLLBACK TO p;
COMMIT;
SELECT * FROM t ORDER BY a, note;
