CREATE TABLE parents (id int PRIMARY KEY);
CREATE TABLE children (parent int REFERENCES parents ON DELETE CASCADE ON UPDATE CASCADE);
CREATE TABLE depths (event text, depth int);
INSERT INTO parents VALUES (1), (2);
INSERT INTO children VALUES (1), (2);
CREATE FUNCTION note_depth() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO depths VALUES (TG_WHEN || ' ' || TG_OP, pg_trigger_depth());
    RETURN coalesce(new, old);
END $$;
CREATE TRIGGER first BEFORE UPDATE OR DELETE ON children FOR EACH ROW EXECUTE FUNCTION note_depth();
CREATE TRIGGER last AFTER UPDATE OR DELETE ON children FOR EACH ROW EXECUTE FUNCTION note_depth();
UPDATE parents SET id = 3 WHERE id = 1;
DELETE FROM parents WHERE id = 3;
SELECT * FROM depths ORDER BY 1;
TRUNCATE depths;
DELETE FROM children;
SELECT *, pg_trigger_depth() FROM depths ORDER BY 1;
