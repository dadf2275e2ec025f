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
DROP OWNED BY switching_reader;
DROP ROLE switching_reader;
