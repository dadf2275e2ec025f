-- Policies for each command, and the views over their tables.
GRANT staff TO ann
ALTER ROLE auditor BYPASSRLS
SET ROLE keeper
CREATE TABLE docs (id int PRIMARY KEY, owner text, tenant int, level int CHECK (level < 100), body text, e vector(2), twice int GENERATED ALWAYS AS (level * 2) STORED)
CREATE TABLE members (who text, tenant int)
CREATE TABLE notes (doc int REFERENCES docs ON DELETE CASCADE, who text)
INSERT INTO docs SELECT g, (ARRAY['ann', 'ben', 'keeper'])[g % 3 + 1], g % 4, g, CASE WHEN g % 3 = 0 THEN g::text ELSE 'secret' END, ARRAY[g, 0] FROM generate_series(1, 12) g
INSERT INTO members VALUES ('ann', 1), ('ben', 2), ('ben', 3)
INSERT INTO notes VALUES (3, 'ben'), (1, 'ann')
CREATE VIEW as_owner AS SELECT id FROM docs
CREATE VIEW as_invoker WITH (security_invoker = true) AS SELECT id FROM docs
CREATE VIEW mine WITH (security_barrier) AS SELECT id, body FROM docs WHERE owner = current_user
GRANT ALL ON docs, notes, as_owner, as_invoker, mine TO PUBLIC
GRANT SELECT ON members TO ann, ben
ALTER TABLE docs ENABLE ROW LEVEL SECURITY
ALTER TABLE notes ENABLE ROW LEVEL SECURITY
CREATE POLICY own ON notes USING (who = current_user)
RESET ROLE
-- for keeper ann auditor
SELECT id FROM docs
SELECT row_security_active('docs'), row_security_active('members'::regclass)
INSERT INTO docs VALUES (20, 'ann')
UPDATE docs SET level = 0
DELETE FROM docs
SELECT id FROM as_owner
SELECT id FROM mine WHERE body::int > 0 AND current_user = 'ann'
-- end
CREATE POLICY own ON docs USING (owner = current_user)
-- for keeper ann ben auditor
SELECT id FROM docs
SELECT id FROM docs WHERE id = 3
SELECT count(*), max(id) FROM docs
SELECT id FROM docs ORDER BY e <-> '[0,0]' LIMIT 3
SELECT id FROM docs WHERE body::int > 3
SELECT a.id, b.id FROM docs a LEFT JOIN docs b ON b.id = a.id + 3
SELECT (SELECT body FROM docs WHERE id = g) FROM generate_series(1, 4) g
SELECT id FROM as_owner
SELECT id FROM as_invoker
COPY docs (id) TO STDOUT
COPY docs (id) FROM STDIN
INSERT INTO docs VALUES (20, 'ann')
INSERT INTO docs VALUES (20, NULL)
INSERT INTO docs VALUES (1, 'ann')
INSERT INTO docs VALUES (20, 'ann', 1, 200)
INSERT INTO docs SELECT id + 100, owner FROM docs RETURNING id
INSERT INTO docs VALUES (1, 'ann') ON CONFLICT DO NOTHING
INSERT INTO docs VALUES (3, current_user) ON CONFLICT (id) DO UPDATE SET level = 0 RETURNING id
INSERT INTO docs VALUES (3, current_user) ON CONFLICT (id) DO UPDATE SET owner = 'ben'
INSERT INTO notes VALUES (2, current_user)
INSERT INTO notes VALUES (99, current_user)
UPDATE docs SET level = 0
UPDATE docs SET owner = 'ann' RETURNING id
UPDATE docs SET level = 0 FROM docs other WHERE other.id = docs.id + 3
DELETE FROM docs WHERE id < 7 RETURNING id
WITH gone AS (DELETE FROM docs RETURNING id) SELECT count(*) FROM gone
-- end
ALTER TABLE docs FORCE ROW LEVEL SECURITY
-- for keeper ann
SELECT id FROM docs
SELECT id FROM as_owner
-- end
ALTER TABLE docs NO FORCE ROW LEVEL SECURITY
DROP POLICY own ON docs
CREATE POLICY reading ON docs FOR SELECT USING (tenant IN (SELECT tenant FROM members WHERE who = current_user))
CREATE POLICY low ON docs FOR SELECT TO staff USING (level < 3)
CREATE POLICY adding ON docs FOR INSERT WITH CHECK (twice < 50)
CREATE POLICY changing ON docs FOR UPDATE USING (owner = current_user) WITH CHECK (EXISTS (SELECT FROM members m WHERE m.tenant = docs.tenant))
CREATE POLICY removing ON docs FOR DELETE TO ben USING (true)
CREATE POLICY capped ON docs AS RESTRICTIVE TO ben USING (level <> 10)
VACUUM
-- for ann ben nobody_else
SELECT id FROM docs
SELECT id FROM docs ORDER BY e <-> '[0,0]' LIMIT 3
SELECT id FROM docs FOR UPDATE
SELECT * FROM (SELECT id FROM docs FOR SHARE) s
SELECT id FROM docs WHERE 1 / (id - 4) > -5
INSERT INTO docs VALUES (20, 'ann', 0, 10)
INSERT INTO docs VALUES (20, 'ann', 0, 30)
INSERT INTO docs VALUES (20, 'ann', 1, 5) RETURNING id
INSERT INTO docs VALUES (20, 'ann', 0, 5) RETURNING 1
INSERT INTO docs VALUES (9, 'ann', 1, 5) ON CONFLICT (id) DO UPDATE SET level = 6
INSERT INTO docs VALUES (10, 'ben', 2, 5) ON CONFLICT (id) DO UPDATE SET level = 6
UPDATE docs SET tenant = 1
UPDATE docs SET tenant = 0
UPDATE docs SET tenant = 1 WHERE id > 0
UPDATE docs SET level = level + 3
DELETE FROM docs
DELETE FROM docs WHERE id > 0
-- end
SELECT polname, polcmd, polpermissive, polroles = '{0}', polqual IS NULL, polwithcheck IS NULL FROM pg_policy
SELECT schemaname, tablename, policyname, permissive, roles, cmd FROM pg_policies
SELECT qual, with_check FROM pg_policies WHERE policyname IN ('low', 'adding', 'own', 'capped', 'removing')
SELECT relname, relrowsecurity, relforcerowsecurity, reloptions FROM pg_class WHERE relname IN ('docs', 'members', 'mine', 'as_invoker')
SELECT tablename, rowsecurity FROM pg_tables WHERE schemaname = 'public'
SET row_security = off
-- for keeper ann auditor
SELECT id FROM docs
SELECT id FROM as_owner
UPDATE docs SET tenant = 1
-- end
RESET row_security
REVOKE staff FROM ann
ALTER ROLE auditor NOBYPASSRLS
DELETE FROM members WHERE tenant = 3
-- for ann ben auditor
SELECT id FROM docs
SELECT id FROM docs ORDER BY e <-> '[0,0]' LIMIT 3
-- end
-- Policies by a setting, and by membership in a role.
CREATE TABLE chunks (id int, tenant int, team name)
INSERT INTO chunks SELECT g, g % 3, (ARRAY['staff', 'ben'])[g % 2 + 1] FROM generate_series(1, 9) g
GRANT ALL ON chunks TO PUBLIC
ALTER TABLE chunks ENABLE ROW LEVEL SECURITY
CREATE POLICY by_setting ON chunks TO ben USING (tenant = (SELECT current_setting('app.tenant')::int))
CREATE POLICY by_role ON chunks TO ann USING (pg_has_role(team, 'MEMBER'))
SET app.tenant = 1
VACUUM chunks
-- for ann ben
SELECT id FROM chunks
INSERT INTO chunks VALUES (10, 1, 'staff')
-- end
SET app.tenant = 2
GRANT staff TO ann
-- for ann ben
SELECT id FROM chunks
INSERT INTO chunks VALUES (10, 1, 'staff')
-- end
-- Recursion.
ALTER TABLE members ENABLE ROW LEVEL SECURITY
CREATE POLICY back ON members USING (EXISTS (SELECT FROM docs))
CREATE POLICY once ON chunks AS RESTRICTIVE FOR INSERT TO ann WITH CHECK (id NOT IN (SELECT id FROM chunks))
-- for keeper ann
SELECT id FROM docs
SELECT who FROM members
INSERT INTO chunks VALUES (2, 1, 'staff')
INSERT INTO chunks VALUES (20, 1, 'staff')
-- end
