-- Ownership and the privileges that DDL and maintenance need.
CREATE SCHEMA app AUTHORIZATION keeper
CREATE SCHEMA bens AUTHORIZATION ben
GRANT USAGE, CREATE ON SCHEMA bens TO keeper
GRANT keeper TO staff
GRANT staff TO auditor WITH INHERIT FALSE
GRANT ben TO keeper WITH INHERIT FALSE
SET ROLE keeper
CREATE TYPE app.mood AS ENUM ('calm', 'busy')
CREATE DOMAIN app.positive AS int CHECK (VALUE > 0)
CREATE TABLE app.t (id serial PRIMARY KEY, code text UNIQUE, note text)
CREATE TABLE app.child (id int REFERENCES app.t)
CREATE TABLE app.plain (id int)
CREATE TABLE bens.guest (id int)
CREATE INDEX t_note ON app.t (note)
CREATE VIEW app.v AS SELECT id, code FROM app.t
CREATE SEQUENCE app.s
INSERT INTO app.t (code, note) VALUES ('a', 'same'), ('b', 'same')
GRANT USAGE ON SCHEMA app TO ann, ben
GRANT TRUNCATE, SELECT, REFERENCES (id) ON app.t TO ben
GRANT ALL ON app.plain TO ben
REVOKE USAGE ON TYPE app.mood FROM PUBLIC
RESET ROLE
-- for keeper staff auditor ann ben
CREATE TABLE made (id int)
CREATE TABLE app.made (id int)
CREATE TABLE IF NOT EXISTS app.t (id int)
CREATE TABLE bens.made (m app.mood)
CREATE TABLE bens.made (m app.positive)
CREATE TABLE bens.made (id int REFERENCES app.t)
CREATE TABLE bens.made (code text REFERENCES app.t (code))
CREATE TABLE bens.made (LIKE app.t)
CREATE TABLE bens.made (LIKE app.child)
CREATE VIEW app.made AS SELECT 1 AS a
CREATE OR REPLACE VIEW app.v AS SELECT id, code FROM app.t
CREATE SEQUENCE app.made
CREATE TYPE app.made AS ENUM ('a')
CREATE DOMAIN app.made AS int
CREATE SCHEMA made
CREATE INDEX ON app.t (code, note)
CREATE INDEX ON bens.guest (id)
ALTER TABLE app.t ADD COLUMN more int
ALTER TABLE app.t ADD CHECK (id < 0) NOT VALID
ALTER TABLE app.t DROP COLUMN note
ALTER TABLE app.plain ALTER id TYPE bigint
ALTER TABLE app.t RENAME TO renamed
ALTER TABLE app.t RENAME note TO renamed
ALTER TABLE app.plain SET SCHEMA bens
ALTER TABLE app.plain SET SCHEMA pg_catalog
ALTER TABLE app.plain OWNER TO ben
ALTER TABLE app.plain OWNER TO ann
ALTER TABLE bens.guest OWNER TO ben
ALTER TABLE app.v RENAME TO renamed
ALTER VIEW app.v RENAME TO renamed
ALTER VIEW app.v OWNER TO ben
ALTER INDEX app.t_note RENAME TO renamed
ALTER SEQUENCE app.s RESTART
ALTER SEQUENCE app.s OWNED BY app.plain.id
ALTER SEQUENCE app.s OWNER TO ben
ALTER TYPE app.mood ADD VALUE 'new'
ALTER TYPE app.mood RENAME TO renamed
ALTER TYPE app.mood OWNER TO ben
ALTER DOMAIN app.positive SET NOT NULL
ALTER SCHEMA app RENAME TO renamed
ALTER SCHEMA app OWNER TO ben
COMMENT ON TABLE app.t IS 'text'
COMMENT ON SCHEMA app IS 'text'
COMMENT ON TYPE app.mood IS 'text'
COMMENT ON INDEX app.t_note IS 'text'
COMMENT ON COLUMN app.t.note IS 'text'
COMMENT ON DATABASE access_control IS 'text'
DROP TABLE app.plain
DROP TABLE IF EXISTS app.absent
DROP TABLE bens.guest
DROP VIEW app.v
DROP INDEX app.t_note
DROP SEQUENCE app.s
DROP TYPE app.mood
DROP DOMAIN app.positive
DROP SCHEMA bens CASCADE
TRUNCATE app.plain
TRUNCATE app.t CASCADE
TRUNCATE app.t, app.child RESTART IDENTITY
REINDEX TABLE app.plain
REINDEX INDEX app.t_note
ANALYZE app.plain
CREATE EXTENSION IF NOT EXISTS vector
DO $$ BEGIN DROP TABLE app.plain; END $$
-- end
-- for staff ann
SELECT nextval('app.s') >= 1
SELECT setval('app.s', 5)
-- end
-- for ann
CHECKPOINT
SELECT count(*) > 0 FROM pg_authid
SELECT pg_reload_conf()
ALTER DATABASE access_control CONNECTION LIMIT 5
CREATE ROLE made
-- end
GRANT CREATE ON DATABASE access_control TO keeper
GRANT CREATE ON SCHEMA app TO ben
GRANT USAGE ON SEQUENCE app.s TO ann
-- for keeper ben ann
CREATE SCHEMA made
CREATE SCHEMA made AUTHORIZATION ben
ALTER SCHEMA app RENAME TO renamed
ALTER SCHEMA app OWNER TO ben
ALTER TABLE app.t OWNER TO ben
SELECT nextval('app.s') > 0, currval('app.s') > 0, lastval() > 0
SELECT setval('app.s', 5)
-- end
-- A default may use a sequence in a schema that the inserting role may not use.
CREATE TABLE numbered (id bigint DEFAULT nextval('app.s'), a int)
GRANT INSERT ON numbered TO nobody_else, auditor
GRANT USAGE ON app.s TO nobody_else
-- for nobody_else auditor
INSERT INTO numbered (a) VALUES (1)
SELECT nextval('app.s') > 0
SELECT 'app.t'::regclass
SELECT count(*) FROM pg_hba_file_rules()
-- end
DROP TABLE numbered
REVOKE USAGE ON app.s FROM nobody_else
-- Partitions, and the elements of CREATE SCHEMA.
SET ROLE keeper
CREATE TABLE app.whole (id int) PARTITION BY LIST (id)
CREATE TABLE app.part PARTITION OF app.whole FOR VALUES IN (1)
GRANT TRUNCATE ON app.whole TO ben
SET ROLE ben
CREATE TABLE bens.loose (id int)
RESET ROLE
-- for keeper ben
CREATE TABLE app.made PARTITION OF app.whole FOR VALUES IN (2)
ALTER TABLE app.whole ATTACH PARTITION bens.loose FOR VALUES IN (2)
ALTER TABLE app.whole DETACH PARTITION app.part
TRUNCATE app.whole
TRUNCATE app.part
CREATE SCHEMA made CREATE TABLE one (LIKE bens.loose)
-- end
-- The search path leaves out the schemas that a role may not use.
SET search_path = app, bens, public
-- for keeper ann nobody_else
SELECT current_schemas(false)
SELECT to_regclass('guest') IS NULL, to_regclass('t') IS NULL
DROP TABLE guest
-- end
RESET search_path
-- A new owner takes over the sequences and the grants.
ALTER TABLE app.t OWNER TO ann
SELECT relname, relowner::regrole, relacl FROM pg_class WHERE relname IN ('t', 't_id_seq', 't_note')
SELECT attname, attacl FROM pg_attribute WHERE attrelid = 'app.t'::regclass AND attnum > 0
ALTER SEQUENCE app.s OWNED BY app.t.id
-- Roles cannot be dropped while something depends on them.
DROP ROLE ben
-- for ann staff
REASSIGN OWNED BY keeper TO ann
REASSIGN OWNED BY keeper TO staff
DROP OWNED BY keeper CASCADE
-- end
DROP OWNED BY ann
REASSIGN OWNED BY ann, ben TO keeper
SELECT relname, relowner::regrole, relacl FROM pg_class WHERE relnamespace = 'app'::regnamespace
DROP OWNED BY ann, ben
SELECT relname, relacl FROM pg_class WHERE relnamespace = 'app'::regnamespace
SELECT nspname, nspowner::regrole, nspacl FROM pg_namespace WHERE nspname IN ('app', 'bens', 'public')
BEGIN; DROP ROLE ann, ben; ROLLBACK
DROP OWNED BY keeper
SELECT count(*) FROM pg_namespace WHERE nspname IN ('app', 'bens')
SELECT datacl FROM pg_database WHERE datname = current_database()
BEGIN; DROP ROLE keeper; ROLLBACK
DROP OWNED BY postgres
