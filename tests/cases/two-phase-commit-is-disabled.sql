-- With max_prepared_transactions = 0, PREPARE TRANSACTION fails and ends its block.
SHOW max_prepared_transactions;
CREATE TABLE t (a int);
BEGIN;
INSERT INTO t VALUES (1);
PREPARE TRANSACTION 'one';
SELECT count(*) FROM t;
COMMIT PREPARED 'one';
ROLLBACK PREPARED 'one';
PREPARE TRANSACTION 'outside';
BEGIN;
COMMIT PREPARED 'one';
PREPARE TRANSACTION 'failed';
SELECT count(*) FROM pg_prepared_xacts;
COMMIT PREPARED;
PREPARE transaction AS SELECT 1;
EXECUTE transaction;
