-- Changing the modes of a transaction keeps its other state, and follows the same rules by any syntax.
SET app.tenant = 'before';
BEGIN;
SET app.tenant = 'within';
SET TRANSACTION ISOLATION LEVEL REPEATABLE READ;
SHOW app.tenant;
ROLLBACK;
SHOW app.tenant;
CREATE TABLE parent (id int PRIMARY KEY);
CREATE TABLE child (id int REFERENCES parent DEFERRABLE);
BEGIN;
SET CONSTRAINTS ALL DEFERRED;
SET TRANSACTION ISOLATION LEVEL SERIALIZABLE;
INSERT INTO child VALUES (1);
INSERT INTO parent VALUES (1);
COMMIT;
SELECT count(*) FROM child;
