-- A migration may rename objects while their deferred checks and triggers wait for the commit.
CREATE SCHEMA other;
CREATE TABLE parents (id int PRIMARY KEY);
CREATE TABLE children (id int, parent int CONSTRAINT to_parent REFERENCES parents DEFERRABLE INITIALLY DEFERRED);
BEGIN;
INSERT INTO children VALUES (1, 1);
ALTER TABLE children RENAME parent TO owner;
ALTER TABLE children RENAME TO items;
ALTER TABLE items RENAME CONSTRAINT to_parent TO to_owner;
ALTER TABLE items SET SCHEMA other;
INSERT INTO parents VALUES (1);
COMMIT;
SELECT * FROM other.items;
BEGIN;
INSERT INTO other.items VALUES (2, 2);
ALTER TABLE other.items RENAME owner TO parent;
COMMIT;
BEGIN;
DELETE FROM parents;
ALTER TABLE parents RENAME id TO number;
ALTER TABLE parents RENAME TO owners;
COMMIT;
BEGIN;
INSERT INTO other.items VALUES (2, 2);
ALTER TABLE other.items ADD extra int;
ROLLBACK;

CREATE TABLE places (id int, place int UNIQUE DEFERRABLE INITIALLY DEFERRED);
INSERT INTO places VALUES (1, 1);
BEGIN;
INSERT INTO places VALUES (2, 1);
ALTER TABLE places RENAME place TO position;
COMMIT;
BEGIN;
INSERT INTO places VALUES (2, 1);
ALTER TABLE places RENAME place TO position;
UPDATE places SET position = 2 WHERE id = 1;
COMMIT;
SELECT * FROM places ORDER BY 1;

-- A deferred trigger sees the new names.
CREATE TABLE seen (what text);
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO seen VALUES (concat_ws(' ', TG_TABLE_SCHEMA, TG_TABLE_NAME, to_jsonb(OLD), to_jsonb(NEW)));
    RETURN NULL;
END $$;
CREATE TABLE watched (a int, b text[]) PARTITION BY LIST (a);
CREATE TABLE watched_rest PARTITION OF watched DEFAULT;
CREATE CONSTRAINT TRIGGER note AFTER INSERT OR UPDATE ON watched DEFERRABLE INITIALLY DEFERRED
    FOR EACH ROW WHEN (NEW.a > 0) EXECUTE FUNCTION note();
BEGIN;
INSERT INTO watched VALUES (0, '{}'), (1, '{x}');
UPDATE watched SET b = '{y}';
ALTER TABLE watched RENAME a TO c;
ALTER TABLE watched_rest RENAME TO rest;
ALTER TABLE rest SET SCHEMA other;
SAVEPOINT renamed;
ALTER TABLE watched RENAME b TO undone;
SET CONSTRAINTS ALL IMMEDIATE;
SELECT * FROM seen ORDER BY 1;
ROLLBACK TO renamed;
COMMIT;
SELECT * FROM seen ORDER BY 1;

-- A waiting trigger sees the new names even if a column's enum has changed too.
CREATE TYPE phase AS ENUM ('open');
CREATE TABLE steps (a int, phase phase);
CREATE TABLE seen_steps (step jsonb);
CREATE FUNCTION note_step() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO seen_steps VALUES (to_jsonb(NEW)); RETURN NULL; END';
CREATE CONSTRAINT TRIGGER note_step AFTER INSERT ON steps DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION note_step();
BEGIN;
INSERT INTO steps VALUES (1, 'open');
ALTER TABLE steps RENAME a TO b;
ALTER TYPE phase RENAME VALUE 'open' TO 'started';
COMMIT;
SELECT * FROM seen_steps;
