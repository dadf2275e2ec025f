-- The writes in a BEGIN ATOMIC body keep their meaning when columns are added and when their objects are renamed.
CREATE TYPE state AS ENUM ('a', 'b');
CREATE TABLE t (id int CONSTRAINT t_key PRIMARY KEY, a int, b int, s state);
CREATE TABLE source (id int, v int);
INSERT INTO t VALUES (1, 1, 2, 'a');
INSERT INTO source VALUES (1, 5), (2, 6), (3, NULL);
CREATE FUNCTION in_with(q int) RETURNS int LANGUAGE sql BEGIN ATOMIC
  WITH known AS (SELECT 1 AS one), changed (c) AS (UPDATE t SET b = q FROM known WHERE id = one RETURNING b) SELECT c FROM changed;
END;
CREATE FUNCTION moved() RETURNS void LANGUAGE sql BEGIN ATOMIC
  WITH gone AS (DELETE FROM t WHERE id = 2 RETURNING *) INSERT INTO source SELECT id + 100, b FROM gone;
END;
CREATE FUNCTION merged(q int) RETURNS void LANGUAGE sql BEGIN ATOMIC
  MERGE INTO t USING source ON t.id = source.id
  WHEN MATCHED THEN UPDATE SET b = q + v
  WHEN NOT MATCHED AND v IS NOT NULL THEN INSERT (id, b, s) VALUES (id, q, 'a')
  WHEN NOT MATCHED THEN DO NOTHING;
END;
CREATE FUNCTION of_subquery() RETURNS void LANGUAGE sql BEGIN ATOMIC
  UPDATE t SET (a, b) = (SELECT a, v FROM source WHERE source.id = t.id);
END;
CREATE FUNCTION of_select() RETURNS void LANGUAGE sql BEGIN ATOMIC
  INSERT INTO t (id, s) SELECT 7, 'a' ON CONFLICT ON CONSTRAINT t_key DO NOTHING;
END;
ALTER TABLE t ADD q int DEFAULT 1000;
ALTER TABLE source ADD a int DEFAULT 777;
SELECT in_with(4);
SELECT merged(3);
SELECT * FROM t ORDER BY id;
SELECT of_subquery();
SELECT * FROM t ORDER BY id;
ALTER TABLE t RENAME b TO c;
ALTER TABLE t RENAME CONSTRAINT t_key TO target_key;
ALTER TABLE t RENAME TO target;
ALTER TABLE source RENAME v TO b;
ALTER TYPE state RENAME VALUE 'a' TO 'first';
ALTER TYPE state RENAME VALUE 'b' TO 'a';
SELECT in_with(9), moved();
SELECT merged(20), of_select(), of_select();
SELECT * FROM target ORDER BY id;
SELECT of_subquery();
SELECT * FROM target ORDER BY id;
ALTER TABLE target DROP CONSTRAINT target_key;
ALTER TABLE target DROP CONSTRAINT target_key CASCADE;
ALTER TABLE source DROP b;
ALTER TABLE source DROP b CASCADE;
SELECT proname FROM pg_proc WHERE proname IN ('in_with', 'moved', 'merged', 'of_subquery', 'of_select');
