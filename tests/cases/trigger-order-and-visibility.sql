-- A statement does not see the rows that its BEFORE STATEMENT trigger writes.
CREATE TABLE t (id int, n int);
CREATE TABLE other (id int);
INSERT INTO t VALUES (1, 0), (2, 0);
CREATE FUNCTION add_rows() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  IF pg_trigger_depth() = 1 THEN INSERT INTO t SELECT max(id) + 10, 0 FROM t; INSERT INTO other VALUES (1); END IF;
  RETURN NULL;
END $$;
CREATE TRIGGER add_rows BEFORE INSERT OR UPDATE OR DELETE ON t EXECUTE FUNCTION add_rows();
UPDATE t SET n = 1 + (SELECT count(*) FROM other);
DELETE FROM t WHERE id > 1;
INSERT INTO t SELECT id + 100, n FROM t;
MERGE INTO t USING (VALUES (0)) s(zero) ON id > zero WHEN MATCHED THEN UPDATE SET n = n + 10;
SELECT * FROM t ORDER BY id;
CREATE OR REPLACE FUNCTION add_rows() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  IF pg_trigger_depth() = 1 THEN UPDATE t SET n = -1 WHERE id = 1; END IF;
  RETURN NULL;
END $$;
UPDATE t SET n = 5 WHERE id = 1;
UPDATE t SET n = 5 WHERE id = 22 RETURNING *;
SELECT n FROM t WHERE id = 1;
-- Triggers whose names sort before those of foreign keys fire before these act.
CREATE TABLE parent (id int PRIMARY KEY);
CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES parent ON DELETE CASCADE);
CREATE TABLE grandchild (child int REFERENCES child ON DELETE CASCADE);
CREATE TABLE seen (name text, id int, children bigint, grandchildren bigint);
CREATE FUNCTION ensure_parent() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  INSERT INTO parent VALUES (NEW.parent) ON CONFLICT DO NOTHING;
  RETURN NULL;
END $$;
CREATE TRIGGER "EnsureParent" AFTER INSERT ON child FOR EACH ROW EXECUTE FUNCTION ensure_parent();
INSERT INTO child VALUES (1, 1), (2, 1), (3, 2);
INSERT INTO grandchild VALUES (1), (1), (3);
ALTER TRIGGER "EnsureParent" ON child RENAME TO ensure_parent;
INSERT INTO child VALUES (4, 4);
CREATE FUNCTION count_children() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  INSERT INTO seen SELECT TG_NAME, OLD.id, (SELECT count(*) FROM child WHERE parent = OLD.id AND TG_TABLE_NAME = 'parent'),
    (SELECT count(*) FROM grandchild WHERE child = OLD.id AND TG_TABLE_NAME = 'child');
  RETURN NULL;
END $$;
CREATE TRIGGER "AuditLog" AFTER DELETE ON parent FOR EACH ROW EXECUTE FUNCTION count_children();
CREATE TRIGGER late AFTER DELETE ON parent FOR EACH ROW EXECUTE FUNCTION count_children();
CREATE TRIGGER "100_child" AFTER DELETE ON child FOR EACH ROW EXECUTE FUNCTION count_children();
DELETE FROM parent;
SELECT * FROM seen ORDER BY name COLLATE "C", id;
-- The BEFORE trigger of a partitioned table sees the columns in the order of the row's partition.
CREATE TABLE whole (id int, a text, b text) PARTITION BY LIST (id);
CREATE TABLE same PARTITION OF whole FOR VALUES IN (1, 3);
CREATE TABLE swapped (id int, b text, a text);
ALTER TABLE whole ATTACH PARTITION swapped FOR VALUES IN (2, 4, 5);
CREATE FUNCTION show_row() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  NEW.a := NEW::text || TG_TABLE_NAME;
  RETURN CASE WHEN NEW.id <> 4 THEN NEW END;
END $$;
CREATE TRIGGER show_row BEFORE INSERT OR UPDATE ON whole FOR EACH ROW EXECUTE FUNCTION show_row();
INSERT INTO whole VALUES (1, 'A', 'B'), (4, 'A', 'B'), (2, 'A', 'B'), (3, 'A', 'B'), (5, 'A', 'B') RETURNING *;
UPDATE whole SET a = 'a', b = 'b';
SELECT * FROM whole ORDER BY id;
-- A STABLE trigger does not see the earlier rows of its statement.
CREATE TABLE counted (id int, earlier int);
CREATE FUNCTION count_rows() RETURNS trigger LANGUAGE plpgsql STABLE AS $$
BEGIN
    NEW.earlier := (SELECT count(*) FROM counted);
    RETURN NEW;
END $$;
CREATE TRIGGER count_rows BEFORE INSERT ON counted FOR EACH ROW EXECUTE FUNCTION count_rows();
INSERT INTO counted VALUES (1), (2), (3) RETURNING *;
INSERT INTO counted SELECT generate_series(4, 6) RETURNING *;
-- A volatile function that it calls does.
CREATE FUNCTION rows_so_far() RETURNS int LANGUAGE plpgsql AS $$ BEGIN RETURN count(*) FROM counted; END $$;
CREATE OR REPLACE FUNCTION count_rows() RETURNS trigger LANGUAGE plpgsql STABLE AS $$ BEGIN NEW.earlier := rows_so_far(); RETURN NEW; END $$;
INSERT INTO counted SELECT generate_series(7, 9) RETURNING *;
