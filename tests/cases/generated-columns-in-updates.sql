-- An UPDATE generates a column again only if it sets an input, or if a BEFORE trigger may. Triggers on that column fire accordingly.
CREATE TABLE fired (n serial, what text);
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO fired (what) VALUES (TG_NAME); RETURN NEW; END $$;
CREATE FUNCTION noted() RETURNS text LANGUAGE sql AS $$ WITH gone AS (DELETE FROM fired RETURNING *) SELECT coalesce(string_agg(what, ' ' ORDER BY n), 'none') FROM gone $$;
CREATE FUNCTION scaled(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$ BEGIN RETURN $1 * 2; END $$;
CREATE TABLE owners (id int PRIMARY KEY);
INSERT INTO owners VALUES (1), (2);
CREATE TABLE t (id int PRIMARY KEY, gone int, a int, b int REFERENCES owners ON UPDATE CASCADE, g int GENERATED ALWAYS AS (scaled(a)) STORED UNIQUE,
  h int GENERATED ALWAYS AS (b + 1) STORED);
ALTER TABLE t DROP COLUMN gone;
CREATE TRIGGER of_g AFTER UPDATE OF g ON t FOR EACH ROW EXECUTE FUNCTION note();
CREATE TRIGGER of_h AFTER UPDATE OF h ON t FOR EACH STATEMENT EXECUTE FUNCTION note();
INSERT INTO t (id, a, b) VALUES (1, 1, 1), (2, 2, 1);
UPDATE t SET b = 2 WHERE id = 1 RETURNING *;
SELECT noted();
UPDATE t SET a = a WHERE id = 1 RETURNING *;
SELECT noted();
UPDATE t SET a = 2 WHERE id = 1;
-- A replaced function shows which statements compute the column.
CREATE OR REPLACE FUNCTION scaled(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$ BEGIN RETURN $1 * 100; END $$;
UPDATE t SET id = id WHERE id = 1 RETURNING *;
SELECT noted();
INSERT INTO t (id, a, b) VALUES (1, 7, 1) ON CONFLICT (id) DO UPDATE SET b = excluded.b RETURNING *;
SELECT noted();
MERGE INTO t USING (VALUES (1)) s (id) ON t.id = s.id WHEN MATCHED THEN UPDATE SET b = 2;
SELECT noted();
UPDATE owners SET id = 3 WHERE id = 2;
SELECT noted();
SELECT * FROM t ORDER BY id;
UPDATE t SET g = DEFAULT WHERE id = 1;
SELECT noted();
INSERT INTO t (id, a, b) VALUES (1, 7, 1) ON CONFLICT (id) DO UPDATE SET a = excluded.a RETURNING *;
SELECT noted();
MERGE INTO t USING (VALUES (1)) s (id) ON t.id = s.id WHEN MATCHED THEN UPDATE SET a = 8;
SELECT noted();
SELECT * FROM t ORDER BY id;
-- A BEFORE trigger changes an input that the statement does not set.
CREATE FUNCTION bump() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.a := NEW.a + 1; RETURN NEW; END $$;
CREATE TRIGGER bump BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION bump();
UPDATE t SET id = id WHERE id = 1 RETURNING *;
SELECT noted();
INSERT INTO t (id, a, b) VALUES (1, 0, 1) ON CONFLICT (id) DO UPDATE SET id = 1 RETURNING *;
SELECT noted();
INSERT INTO t (id, a, b) VALUES (5, 11, 1);
UPDATE t SET id = id WHERE id = 1;
-- A partition has its own expression, and another has its own trigger.
CREATE TABLE p (k int, a int, b int, c int, g int GENERATED ALWAYS AS (a * 2) STORED) PARTITION BY LIST (k);
CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1);
CREATE TABLE p2 (c int, b int, a int, k int, g int GENERATED ALWAYS AS (b * 3) STORED UNIQUE);
ALTER TABLE p ATTACH PARTITION p2 FOR VALUES IN (2);
CREATE TABLE p3 PARTITION OF p FOR VALUES IN (3);
CREATE TRIGGER of_g AFTER UPDATE OF g ON p1 FOR EACH ROW EXECUTE FUNCTION note();
INSERT INTO p (k, a, b, c) VALUES (1, 1, 1, 0), (2, 2, 2, 0), (2, 3, 3, 0), (3, 4, 4, 0);
UPDATE p SET b = b + 10;
SELECT noted();
UPDATE p SET b = 12 WHERE a = 3;
UPDATE p SET a = a + 1 WHERE k = 1;
SELECT noted();
SELECT * FROM p ORDER BY k, a;
CREATE TRIGGER bump BEFORE UPDATE ON p3 FOR EACH ROW EXECUTE FUNCTION bump();
UPDATE p SET c = 1;
SELECT noted();
UPDATE p SET k = 2 WHERE k = 1;
SELECT * FROM p ORDER BY k, a, b;
-- Policies see the new values of generated columns, however they read them.
DROP ROLE IF EXISTS generating_writer;
CREATE ROLE generating_writer;
CREATE TABLE guarded (a int, b int, c int, ga int GENERATED ALWAYS AS (a + 1) STORED, gb int GENERATED ALWAYS AS (b + 1) STORED,
  gc int GENERATED ALWAYS AS (c + 1) STORED);
ALTER TABLE guarded ENABLE ROW LEVEL SECURITY;
GRANT ALL ON guarded, owners TO generating_writer;
CREATE POLICY each_way ON guarded USING (true)
  WITH CHECK (ga < 9 AND EXISTS (SELECT FROM owners o WHERE o.id IN (SELECT i.id FROM owners i WHERE i.id = gb)));
SET ROLE generating_writer;
INSERT INTO guarded VALUES (0, 0, 0);
UPDATE guarded SET a = 8;
UPDATE guarded SET b = 1;
UPDATE guarded SET b = 2, c = 50 RETURNING *;
RESET ROLE;
ALTER POLICY each_way ON guarded WITH CHECK ((to_jsonb(guarded) ->> 'gc')::int < 99);
SET ROLE generating_writer;
UPDATE guarded SET c = 98;
INSERT INTO guarded VALUES (1, 1, 97) RETURNING *;
RESET ROLE;
DROP OWNED BY generating_writer;
DROP ROLE generating_writer;
-- A row that moves gets the generated values of its new partition, whichever side has an expression of its own.
CREATE TABLE moving (id int, x int, g int GENERATED ALWAYS AS (x * 2) STORED) PARTITION BY RANGE (id);
CREATE TABLE moving_low PARTITION OF moving FOR VALUES FROM (0) TO (10);
CREATE TABLE moving_high PARTITION OF moving (g GENERATED ALWAYS AS (x * 3) STORED) FOR VALUES FROM (10) TO (20);
INSERT INTO moving VALUES (11, 1), (2, 5);
UPDATE moving SET id = (id + 10) % 20;
SELECT * FROM moving ORDER BY id;
MERGE INTO moving USING (VALUES (12)) s (id) ON moving.id = s.id WHEN MATCHED THEN UPDATE SET id = 3;
SELECT * FROM moving ORDER BY id;
CREATE FUNCTION unchanged() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RETURN NEW; END $$;
CREATE TRIGGER arriving BEFORE INSERT ON moving FOR EACH ROW EXECUTE FUNCTION unchanged();
UPDATE moving SET id = 13 WHERE id = 3 RETURNING *;
UPDATE moving SET id = 3 WHERE id = 13 RETURNING *;
