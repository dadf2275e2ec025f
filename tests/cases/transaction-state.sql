-- State that belongs to one transaction or session.

-- A read-only transaction may move a temporary sequence, but no other.
CREATE TEMP SEQUENCE own_numbers;
CREATE SEQUENCE shared_numbers;
BEGIN READ ONLY;
SELECT nextval('own_numbers'), setval('own_numbers', 10), nextval('own_numbers');
SELECT nextval('shared_numbers');
ROLLBACK;

-- Each transaction of a block has its own id.
CREATE TABLE transaction_ids (id bigint);
DO $$ BEGIN FOR i IN 1..3 LOOP INSERT INTO transaction_ids VALUES (txid_current()); COMMIT; END LOOP; END $$;
SELECT count(DISTINCT id) FROM transaction_ids;
