-- An uncorrelated subquery sees a setting that an earlier part of its statement has changed, and keeps its first value.
CREATE TABLE docs (id int, tenant int);
INSERT INTO docs VALUES (1, 1), (2, 2), (3, 2);
CREATE FUNCTION tenant() RETURNS int LANGUAGE sql STABLE AS $$ SELECT nullif(current_setting('app.t', true), '')::int $$;
SET app.t = 1;
SELECT set_config('app.t', '2', true), (SELECT current_setting('app.t')), (SELECT tenant());
SELECT (SELECT current_setting('app.t')), set_config('app.t', '2', true), (SELECT coalesce(current_setting('app.t', true), '0')::int);
WITH c AS (SELECT set_config('app.t', '2', true)) SELECT (SELECT tenant()), pg_typeof((SELECT tenant())) FROM c;
WITH c AS (SELECT set_config('app.t', '2', true)) SELECT id FROM c, docs WHERE tenant = (SELECT tenant()) ORDER BY id;
WITH c AS (SELECT set_config('app.t', '2', true)) SELECT tenant + (SELECT tenant()), count(*) FROM c, docs GROUP BY tenant + (SELECT tenant()) ORDER BY 2;
SELECT set_config('app.t', n::text, true), (SELECT current_setting('app.t')) FROM generate_series(5, 7) n;
SELECT set_config('app.t', '2', true), id FROM docs WHERE tenant = (SELECT tenant());
SELECT (SELECT set_config('app.t', '2', true)), (SELECT current_setting('app.t')), (SELECT set_config('app.t', '3', true));
SELECT (SELECT tenant()), set_config('app.t', '2', true), (SELECT tenant()), set_config('app.t', '3', true), (SELECT tenant());
SELECT set_config('app.t', '2', true), (SELECT count(*) FROM docs WHERE tenant = tenant());
SELECT set_config('app.t', '2', true), EXISTS (SELECT FROM docs WHERE tenant = tenant() AND id = 3), 1 IN (SELECT id FROM docs WHERE tenant = tenant());
SELECT set_config('app.t', '2', true), ARRAY(SELECT id FROM docs WHERE tenant = tenant() ORDER BY id);
SELECT id, set_config('app.t', '2', true), (SELECT count(*) FROM docs WHERE tenant = tenant()) FROM docs ORDER BY 2, id DESC;
SELECT id, set_config('app.t', '0', true), CASE WHEN id > 3 THEN (SELECT 1 / tenant()) END FROM docs ORDER BY id;
SELECT s FROM (SELECT set_config('app.t', '2', true) AS s) c WHERE s::int NOT IN (SELECT id FROM docs WHERE tenant <> tenant());
-- A condition that reads no column is tested before FROM.
WITH c AS (SELECT set_config('app.t', '2', true)) SELECT count(*) FROM c, docs WHERE (SELECT tenant()) = 2;
WITH c AS (SELECT set_config('app.t', '2', true)) SELECT count(*) FROM c, docs WHERE EXISTS (SELECT FROM docs WHERE tenant = tenant() AND id = 3);
-- Such a subquery in the key of a join must not make it test every pair of rows.
WITH c AS (SELECT set_config('app.t', '2', true))
SELECT count(*), min(a) FROM c, generate_series(1, 50000) a, generate_series(1, 50000) b WHERE b = a + (SELECT tenant());
WITH c AS (SELECT set_config('app.t', '2', true))
SELECT a.id, b.id FROM c, docs a, docs b WHERE a.id = b.id + (SELECT tenant()) AND a.tenant = (SELECT tenant()) AND b.id < 3;
-- Every clause sees a change that a relation with one row makes.
WITH c AS (SELECT set_config('app.t', '2', true)) SELECT d.id FROM c JOIN docs d ON d.tenant = (SELECT tenant()) ORDER BY 1;
WITH c AS (SELECT set_config('app.t', '2', true)) SELECT c.*, v.* FROM c, (VALUES ((SELECT tenant()))) v;
WITH c AS (SELECT set_config('app.t', '2', true)) SELECT id, sum(id * (SELECT tenant())) OVER (ORDER BY id) FROM c, docs ORDER BY 1;
WITH c AS (SELECT set_config('app.t', '2', true)) SELECT (SELECT tenant()), count(*) FROM c, docs GROUP BY ROLLUP (tenant) ORDER BY 2;
WITH c AS (SELECT set_config('app.t', '2', true)) SELECT id FROM c, docs WHERE (tenant, id) IN (SELECT tenant(), 3);
WITH c AS (SELECT set_config('app.t', '2', true)) UPDATE docs SET tenant = (SELECT tenant()) FROM c WHERE id = 3 RETURNING tenant, (SELECT tenant());
WITH c AS (SELECT set_config('app.t', '2', true)) SELECT count(*) FROM c, generate_series(1, 50000) a
WHERE a IN (SELECT b * tenant() FROM generate_series(1, 50000) b);
SELECT s, set_config, (SELECT tenant()) FROM set_config('app.u', '3', true) s, set_config('app.t', current_setting('app.u'), true);
SELECT (SELECT tenant()), n FROM (SELECT set_config('app.t', (SELECT max(id)::text FROM docs), true), 1.5::numeric(3, 1) + 1) s (t, n);
-- The change may also come from the rows of a table, and a later one does not overtake it.
WITH c AS (SELECT set_config('app.t', tenant::text, true) FROM docs WHERE id = 3)
SELECT id FROM c, docs WHERE tenant = (SELECT tenant()) ORDER BY id;
SELECT s, tenant FROM docs, set_config('app.t', tenant::text, true) s ORDER BY id;
WITH c AS (SELECT set_config('app.t', tenant::text, true) FROM docs WHERE id = 3)
SELECT count(*), min(a) FROM c, generate_series(1, 50000) a, generate_series(1, 50000) b WHERE b = a + (SELECT tenant());
-- An earlier relation can save the old value.
WITH old AS MATERIALIZED (SELECT current_setting('app.t')), c AS (SELECT set_config('app.t', '2', true)) SELECT * FROM old, c;
SELECT * FROM current_setting('app.t') old, set_config('app.t', '2', true);
-- A relation that is not read changes nothing.
BEGIN;
WITH c AS (SELECT set_config('app.t', '2', true)) SELECT tenant();
WITH c AS (SELECT set_config('app.t', '2', true)) SELECT FROM c LIMIT 0;
WITH c AS (SELECT set_config('app.t', '2', true)) SELECT count(*) FROM c WHERE tenant() = 2;
PREPARE unused AS WITH c AS (SELECT set_config('app.t', '2', true)) SELECT FROM c;
DO $$ BEGIN EXECUTE $q$EXPLAIN WITH c AS (SELECT set_config('app.t', '2', true)) SELECT FROM c, docs$q$; END $$;
SELECT tenant();
DO $$ BEGIN EXECUTE $q$EXPLAIN ANALYZE WITH c AS (SELECT set_config('app.t', '2', true)) SELECT FROM c, docs$q$; END $$;
SELECT tenant();
ROLLBACK;
PREPARE switched(text) AS SELECT set_config('app.t', $1, true), (SELECT current_setting('app.t'));
EXECUTE switched('2');
EXECUTE switched('3');
EXECUTE switched('4');
CREATE FUNCTION switched(wanted text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    given text;
    seen text;
BEGIN
    SELECT set_config('app.t', wanted, true), (SELECT current_setting('app.t')) INTO given, seen;
    RETURN seen;
END $$;
SELECT switched(n::text) FROM generate_series(5, 8) n;
-- Policies are written in this way to have the call made only once.
CREATE ROLE switching_reader;
GRANT SELECT ON docs TO switching_reader;
ALTER TABLE docs ENABLE ROW LEVEL SECURITY;
CREATE POLICY own ON docs USING (tenant = (SELECT tenant()));
SET ROLE switching_reader;
SELECT id FROM docs;
WITH c AS (SELECT set_config('app.t', '2', true)) SELECT id FROM c, docs ORDER BY id;
SELECT set_config('app.t', '2', true), (SELECT count(*) FROM docs), EXISTS (SELECT FROM docs WHERE id = 1);
PREPARE visible(text) AS SELECT set_config('app.t', $1, true), (SELECT count(*) FROM docs), ARRAY(SELECT id FROM docs ORDER BY id);
EXECUTE visible('2');
EXECUTE visible('1');
EXECUTE visible('3');
EXECUTE visible('2');
RESET ROLE;
-- Each of two queries reads its own tenant.
SET ROLE switching_reader;
WITH one AS (SELECT set_config('app.t', '3', true)), a AS (SELECT count(*) FROM one, docs),
    two AS (SELECT set_config('app.t', '2', true)), b AS (SELECT count(*) FROM two, docs)
SELECT * FROM a, b;
RESET ROLE;
-- The policies of a statement's target see the new tenant too.
GRANT ALL ON docs TO switching_reader;
CREATE FUNCTION enter(wanted int) RETURNS void LANGUAGE plpgsql AS $$ BEGIN PERFORM set_config('app.t', wanted::text, true); END $$;
CREATE FUNCTION touched(wanted text, least_id int) RETURNS int[] LANGUAGE plpgsql AS $$
DECLARE
    ids int[];
BEGIN
    WITH c AS (SELECT set_config('app.t', wanted, true)), u AS (UPDATE docs SET id = id FROM c WHERE id >= least_id RETURNING id)
    SELECT array_agg(id ORDER BY id) INTO ids FROM u;
    RETURN ids;
END $$;
-- In WHERE, the name of the second parameter means the column.
CREATE FUNCTION counted(wanted text, id int) RETURNS bigint LANGUAGE sql AS $$
    SELECT count(*) FROM set_config('app.t', wanted, true), docs WHERE id > 1
$$;
SET ROLE switching_reader;
BEGIN; WITH c AS (SELECT set_config('app.t', '2', true)) DELETE FROM docs USING c RETURNING id; ROLLBACK;
BEGIN; WITH c AS (SELECT set_config('app.t', '2', true)) DELETE FROM docs WHERE EXISTS (SELECT FROM c) RETURNING id; ROLLBACK;
BEGIN; DELETE FROM docs USING set_config('app.t', '2', true) RETURNING id; ROLLBACK;
BEGIN; DELETE FROM docs USING enter(2) RETURNING id; ROLLBACK;
BEGIN; UPDATE docs SET id = id + 10 FROM (SELECT set_config('app.t', '2', true)) c WHERE 1 = 1 RETURNING id; ROLLBACK;
BEGIN; WITH c AS (SELECT set_config('app.t', '2', true)) INSERT INTO docs SELECT 4, 2 FROM c RETURNING id; ROLLBACK;
WITH c AS (SELECT set_config('app.t', '2', true)) SELECT id FROM docs, c ORDER BY id;
WITH c AS (SELECT set_config('app.t', '2', true)) SELECT id FROM c, docs ORDER BY id FOR UPDATE OF docs;
SELECT touched('2', 1), touched('1', 1), touched('2', 3), touched('3', 1);
SELECT counted('2', 0), counted('1', 5), counted('2', 0);
PREPARE touch(text, int) AS WITH c AS MATERIALIZED (SELECT set_config('app.t', $1, true) AS t)
UPDATE docs SET id = id FROM c WHERE id <> $2 RETURNING id, t;
EXECUTE touch('2', 2);
EXECUTE touch('1', 2);
EXECUTE touch('2', 3);
EXECUTE touch('3', 3);
EXECUTE touch('1', 3);
EXECUTE touch('2', 2);
EXECUTE touch('1', 2);
-- A change of the role does not lift the policies of its own statement.
SELECT count(*) FROM set_config('role', 'none', true), docs;
RESET ROLE;
DROP OWNED BY switching_reader;
DROP ROLE switching_reader;
