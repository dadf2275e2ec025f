-- The statements for policies, and what other DDL does to them.
CREATE SCHEMA moved
CREATE TYPE mood AS ENUM ('sad', 'glad')
CREATE TABLE docs (id int, tenant int, body text, spare int)
CREATE TABLE members (who text, team int)
CREATE VIEW plain AS SELECT 1 AS one
INSERT INTO docs VALUES (1, 1, 'glad', 0), (2, 2, 'sad', 0)
INSERT INTO members VALUES ('ann', 1), ('ben', 2)
GRANT ALL ON docs, members TO PUBLIC
ALTER TABLE docs ENABLE ROW LEVEL SECURITY
CREATE POLICY p ON docs USING (EXISTS (SELECT FROM members WHERE who = current_user AND team = tenant))
CREATE POLICY p ON docs USING (true)
CREATE POLICY q ON missing USING (true)
CREATE POLICY q ON plain USING (true)
CREATE POLICY q ON docs TO missing USING (true)
CREATE POLICY q ON docs USING (missing)
CREATE POLICY q ON docs USING (id)
CREATE POLICY q ON docs USING (count(*) > 0)
CREATE POLICY q ON docs USING (row_number() OVER () > 0)
CREATE POLICY q ON docs USING (generate_series(1, 2) > 0)
CREATE POLICY q ON docs USING (id = $1)
CREATE POLICY q ON docs FOR SELECT WITH CHECK (true)
CREATE POLICY q ON docs FOR INSERT USING (true)
CREATE POLICY q ON docs FOR SELECT TO staff
ALTER POLICY q ON docs WITH CHECK (true)
ALTER POLICY missing ON docs USING (true)
ALTER POLICY q ON docs RENAME TO p
ALTER POLICY q ON docs RENAME TO "Q's"
ALTER POLICY "Q's" ON docs TO nobody_else, auditor USING (docs.spare = 1 AND body <> 'it''s')
COMMENT ON POLICY "Q's" ON docs IS 'spare'
SELECT policyname, roles, cmd, qual FROM pg_policies WHERE policyname <> 'p'
SELECT obj_description(oid, 'pg_policy') FROM pg_policy
DROP POLICY missing ON docs
DROP POLICY IF EXISTS missing ON docs
DROP POLICY IF EXISTS p ON missing
DROP ROLE nobody_else
-- for ann
CREATE POLICY r ON docs USING (true)
ALTER POLICY p ON docs USING (true)
DROP POLICY p ON docs
ALTER TABLE docs DISABLE ROW LEVEL SECURITY
SELECT id FROM docs
-- end
-- A new column does not take over a name of the condition.
ALTER TABLE members ADD COLUMN tenant int DEFAULT 1
-- for ann ben
SELECT id FROM docs
-- end
ALTER TABLE docs RENAME COLUMN tenant TO "Tenant"
ALTER TABLE members RENAME COLUMN who TO id
ALTER TABLE members RENAME TO people
ALTER TABLE people SET SCHEMA moved
ALTER SCHEMA moved RENAME TO elsewhere
ALTER TABLE docs RENAME TO papers
ALTER TABLE papers RENAME COLUMN spare TO extra
CREATE TABLE members (who text, team int)
SELECT qual FROM pg_policies WHERE policyname <> 'p'
-- for ann ben
SELECT id FROM papers
-- end
ALTER TABLE papers ALTER COLUMN "Tenant" TYPE bigint
ALTER TABLE elsewhere.people ALTER COLUMN team TYPE bigint
ALTER TABLE papers ALTER COLUMN id TYPE bigint
ALTER TABLE papers DROP COLUMN extra
ALTER TABLE elsewhere.people DROP COLUMN tenant
ALTER TABLE papers DROP COLUMN extra CASCADE
CREATE POLICY typed ON papers TO auditor USING (body::mood = 'glad')
CREATE POLICY viewed ON papers TO staff USING (id IN (SELECT one FROM plain))
DROP TYPE mood
DROP VIEW plain
DROP TYPE mood CASCADE
DROP VIEW plain CASCADE
SELECT policyname FROM pg_policies
ALTER TABLE elsewhere.people SET SCHEMA public
DROP TABLE people
DROP TABLE people CASCADE
SELECT policyname FROM pg_policies
-- for ann
SELECT id FROM papers
-- end
CREATE VIEW optioned WITH (security_barrier = 7) AS SELECT 1
CREATE VIEW optioned WITH (missing = true) AS SELECT 1
CREATE VIEW optioned WITH (security_barrier = true) AS SELECT 1
ALTER VIEW optioned SET (security_invoker = true)
SELECT reloptions FROM pg_class WHERE relname = 'optioned'
ALTER VIEW optioned RESET (security_barrier)
SELECT reloptions FROM pg_class WHERE relname = 'optioned'
CREATE OR REPLACE VIEW optioned AS SELECT 1
SELECT reloptions FROM pg_class WHERE relname = 'optioned'
