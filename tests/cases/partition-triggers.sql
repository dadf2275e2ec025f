CREATE TABLE stock (site int, item text, PRIMARY KEY (site, item)) PARTITION BY LIST (site);
CREATE TABLE north PARTITION OF stock FOR VALUES IN (1);
CREATE TABLE south (item text NOT NULL, site int NOT NULL); ALTER TABLE stock ATTACH PARTITION south FOR VALUES IN (2);
CREATE TABLE log (id serial, line text);
CREATE FUNCTION summary() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  IF TG_OP <> 'INSERT' THEN INSERT INTO log (line) SELECT TG_OP || ' old ' || string_agg(o::text, '' ORDER BY item) FROM o; END IF;
  IF TG_OP <> 'DELETE' THEN INSERT INTO log (line) SELECT TG_OP || ' new ' || string_agg(n::text, '' ORDER BY item) FROM n; END IF;
  RETURN NULL; END $$;
CREATE TRIGGER i AFTER INSERT ON stock REFERENCING NEW TABLE n EXECUTE FUNCTION summary();
CREATE TRIGGER u AFTER UPDATE ON stock REFERENCING OLD TABLE o NEW TABLE n EXECUTE FUNCTION summary();
CREATE TRIGGER d AFTER DELETE ON stock REFERENCING OLD TABLE o EXECUTE FUNCTION summary();
CREATE TRIGGER r AFTER DELETE ON stock REFERENCING OLD TABLE o FOR EACH ROW EXECUTE FUNCTION summary();
INSERT INTO stock VALUES (1, 'a'), (2, 'b'); INSERT INTO north VALUES (1, 'c');
COPY stock FROM STDIN (FORMAT csv);
2,d
\.
UPDATE stock SET site = 2 WHERE item < 'c';
INSERT INTO stock VALUES (2, 'a'), (1, 'e') ON CONFLICT (site, item) DO UPDATE SET item = 'aa';
MERGE INTO stock USING (VALUES ('b'), ('c'), ('f')) v (x) ON item = x WHEN MATCHED AND x = 'b' THEN DELETE
  WHEN MATCHED THEN UPDATE SET item = 'cc' WHEN NOT MATCHED THEN INSERT VALUES (1, x);
CREATE TABLE sites (id int PRIMARY KEY); INSERT INTO sites VALUES (1), (2);
ALTER TABLE stock ADD CONSTRAINT site FOREIGN KEY (site) REFERENCES sites ON DELETE CASCADE; DELETE FROM sites;
SELECT line FROM log ORDER BY id;
ALTER TABLE stock DROP CONSTRAINT site;
-- BEFORE triggers can keep, lose or change a row that moves.
INSERT INTO stock VALUES (1, 'kept'), (1, 'lost'), (1, 'moved'), (2, 'staying');
CREATE FUNCTION gate() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  IF TG_OP = 'DELETE' THEN IF OLD.item = 'kept' THEN RETURN NULL; END IF; RETURN OLD; END IF;
  IF TG_OP = 'INSERT' AND NEW.item LIKE 'lost%' THEN RETURN NULL; END IF;
  NEW.item = concat_ws(' ', NEW.item, TG_OP, TG_TABLE_NAME); RETURN NEW; END $$;
CREATE TRIGGER gate BEFORE INSERT OR DELETE ON stock FOR EACH ROW EXECUTE FUNCTION gate();
WITH u AS (UPDATE stock SET site = 2 RETURNING tableoid::regclass, *) SELECT * FROM u ORDER BY item;
CREATE TRIGGER own BEFORE UPDATE ON south FOR EACH ROW EXECUTE FUNCTION gate();
WITH u AS (UPDATE stock SET site = 3 - site RETURNING *) SELECT * FROM u ORDER BY item;
SELECT * FROM stock ORDER BY item;
CREATE TRIGGER later AFTER UPDATE OF item ON stock FOR EACH ROW EXECUTE FUNCTION gate();
SELECT pg_get_triggerdef(t.oid), p.tgrelid::regclass FROM pg_trigger t JOIN pg_trigger p ON p.oid = t.tgparentid ORDER BY 1;
SELECT trigger_name, action_reference_old_table, action_reference_new_table FROM information_schema.triggers
  WHERE action_orientation = 'STATEMENT' ORDER BY 1;
DROP TRIGGER gate ON north;
