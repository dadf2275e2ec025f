-- A view may compute a column in another way while other objects read it, as long as the declared type stays. pg_dump relies on that.
CREATE TABLE account (id int PRIMARY KEY, name text COLLATE "C", balance numeric(10, 2), state varchar(10));
INSERT INTO account VALUES (1, 'a', 1.25, 'open'), (2, 'B', 2.5, 'closed');
CREATE VIEW total AS SELECT NULL::int AS id, NULL::text COLLATE "C" AS name, NULL::numeric AS amount, NULL::varchar AS state;
CREATE VIEW middle AS SELECT * FROM total;
CREATE VIEW top AS SELECT id, amount, amount * 2 AS twice, state FROM middle;
CREATE MATERIALIZED VIEW kept AS SELECT id, amount FROM top;
CREATE TABLE guarded (amount numeric);
CREATE POLICY known ON guarded USING (amount IN (SELECT amount FROM middle));
CREATE OR REPLACE VIEW total AS SELECT id, name, sum(balance) AS amount, lag(state) OVER (ORDER BY id) AS state FROM account GROUP BY id;
SELECT * FROM top ORDER BY id;
REFRESH MATERIALIZED VIEW kept;
SELECT * FROM kept ORDER BY id;
CREATE OR REPLACE VIEW total AS SELECT id, name, balance / 3 AS amount, CASE WHEN id = 1 THEN state END AS state FROM account;
SELECT top, to_jsonb(top) FROM top ORDER BY id;
REFRESH MATERIALIZED VIEW kept;
SELECT * FROM kept ORDER BY id;
SELECT attrelid::regclass, attname, format_type(atttypid, atttypmod), (SELECT collname FROM pg_collation WHERE oid = attcollation)
FROM pg_attribute WHERE attrelid IN ('middle'::regclass, 'top'::regclass) AND attname <> 'id' ORDER BY attrelid::regclass::text, attnum;
CREATE OR REPLACE VIEW total AS SELECT id, name, balance AS amount, state::varchar FROM account;
CREATE VIEW direct AS SELECT balance FROM account;
ALTER TABLE account ALTER balance TYPE numeric(12, 4);
-- The NULL of a missing ELSE has no modifier, so neither has the CASE.
CREATE TABLE copied AS SELECT CASE WHEN id > 0 THEN balance END AS balance FROM account;
INSERT INTO copied VALUES (0.004) RETURNING balance;
