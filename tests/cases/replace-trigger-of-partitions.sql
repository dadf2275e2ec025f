-- CREATE OR REPLACE of a row trigger on a partitioned table replaces the triggers of that name on its partitions.
CREATE TABLE events (site int) PARTITION BY RANGE (site);
CREATE TABLE low PARTITION OF events FOR VALUES FROM (0) TO (10) PARTITION BY LIST (site);
CREATE TABLE one PARTITION OF low FOR VALUES IN (1);
CREATE TABLE log (line text);
CREATE FUNCTION logged() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO log VALUES (TG_ARGV[0]); RETURN NULL; END $$;
CREATE TRIGGER audit AFTER INSERT ON one FOR EACH ROW EXECUTE FUNCTION logged('old');
CREATE TRIGGER other AFTER INSERT ON one FOR EACH ROW EXECUTE FUNCTION logged('other');
CREATE OR REPLACE TRIGGER audit AFTER INSERT ON events FOR EACH ROW EXECUTE FUNCTION logged('new');
-- A statement trigger belongs to its table alone.
CREATE OR REPLACE TRIGGER other AFTER INSERT ON events EXECUTE FUNCTION logged('statement');
INSERT INTO events VALUES (1);
SELECT line FROM log ORDER BY 1;
SELECT tgname, tgparentid <> 0 FROM pg_trigger WHERE tgrelid = 'one'::regclass ORDER BY 1, 2;
