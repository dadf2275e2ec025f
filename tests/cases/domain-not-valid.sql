-- A condition of a domain that was added as NOT VALID stays so until it is validated. A dump adds it after the rows.
CREATE DOMAIN d AS int;
CREATE TABLE t (a d);
INSERT INTO t VALUES (1);
ALTER DOMAIN d ADD CONSTRAINT large CHECK (VALUE > 5) NOT VALID;
ALTER DOMAIN d ADD CONSTRAINT positive CHECK (VALUE > 0);
ALTER DOMAIN d SET NOT NULL;
SELECT conname, convalidated, pg_get_constraintdef(oid) FROM pg_constraint WHERE contypid = 'd'::regtype ORDER BY 1;
INSERT INTO t VALUES (2);
ALTER DOMAIN d VALIDATE CONSTRAINT large;
UPDATE t SET a = 6;
ALTER DOMAIN d VALIDATE CONSTRAINT large;
SELECT conname, convalidated, pg_get_constraintdef(oid) FROM pg_constraint WHERE contypid = 'd'::regtype ORDER BY 1;
