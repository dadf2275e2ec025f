-- A deferred MATCH FULL key may be partly NULL until it is checked.
CREATE TABLE parent (a int, b int, PRIMARY KEY (a, b));
INSERT INTO parent VALUES (1, 1);
CREATE TABLE child (a int, b int, FOREIGN KEY (a, b) REFERENCES parent MATCH FULL DEFERRABLE INITIALLY DEFERRED);
BEGIN;
INSERT INTO child VALUES (1, NULL), (NULL, NULL);
INSERT INTO child VALUES (NULL, 2);
UPDATE child SET b = 1 WHERE a = 1;
DELETE FROM child WHERE b = 2;
COMMIT;
BEGIN;
UPDATE child SET b = NULL;
SELECT 'not checked yet';
COMMIT;
INSERT INTO child VALUES (1, NULL);
-- The completed key must exist.
BEGIN;
INSERT INTO child VALUES (2, NULL);
UPDATE child SET b = 2 WHERE a = 2;
SELECT 'not checked yet';
COMMIT;
-- A check that is rolled back is due again.
BEGIN;
INSERT INTO child VALUES (3, NULL);
SAVEPOINT s;
DELETE FROM child WHERE a = 3;
SET CONSTRAINTS ALL IMMEDIATE;
INSERT INTO child VALUES (4, NULL);
ROLLBACK TO s;
COMMIT;
BEGIN;
INSERT INTO child VALUES (5, NULL);
ALTER TABLE child ADD c int;
ROLLBACK;
SELECT a, b FROM child ORDER BY a;
-- A replica checks no foreign keys.
SET session_replication_role = replica;
INSERT INTO child VALUES (6, NULL);
RESET session_replication_role;
SELECT a, b FROM child ORDER BY a;
