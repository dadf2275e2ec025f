-- JPA binds an enum as varchar, and its migrations add a cast for that.
CREATE TYPE mood AS ENUM ('sad', 'ok', 'happy');
CREATE TABLE t (id int PRIMARY KEY, m mood, ms mood[], u uuid, j jsonb, label varchar(3));
PREPARE put (int, varchar) AS INSERT INTO t (id, m) VALUES ($1, $2);
CREATE CAST (varchar AS mood) WITH INOUT AS IMPLICIT;
CREATE CAST (varchar AS mood) WITH INOUT;
PREPARE put (int, varchar) AS INSERT INTO t (id, m) VALUES ($1, $2);
EXECUTE put(1, 'ok');
EXECUTE put(2, 'sad');
EXECUTE put(3, NULL);
EXECUTE put(4, 'other');
INSERT INTO t (id, m) VALUES (4, 'ok'::text);
INSERT INTO t (id, m, ms) SELECT 4, 'happy'::varchar, '{ok,sad}'::varchar[];
UPDATE t SET m = 'happy'::varchar WHERE id = 2;
UPDATE t SET (m, label) = (SELECT 'sad'::varchar, 'abc') WHERE id = 3;
INSERT INTO t (id) VALUES (1) ON CONFLICT (id) DO UPDATE SET m = 'sad'::varchar;
MERGE INTO t USING (VALUES (5, 'ok'::varchar)) s (id, m) ON t.id = s.id WHEN NOT MATCHED THEN INSERT (id, m) VALUES (s.id, s.m);
SELECT id, m, ms FROM t ORDER BY id;
-- The operators of enums are polymorphic, so no cast leads to them. One leads to a function's parameter.
SELECT count(*) FROM t WHERE m = 'ok'::varchar;
CREATE FUNCTION is_good(m mood) RETURNS bool LANGUAGE sql AS $$ SELECT m > 'sad' $$;
SELECT is_good('ok'::varchar), is_good(m => 'sad'::varchar);
SELECT is_good('ok'::text);

-- Implicit casts between built-in types.
CREATE CAST (varchar AS uuid) WITH INOUT AS IMPLICIT;
UPDATE t SET u = ('00000000-0000-0000-0000-00000000000' || id)::varchar;
PREPARE get (varchar) AS SELECT id FROM t WHERE u = $1;
EXECUTE get('00000000-0000-0000-0000-000000000002');
EXECUTE get('00000000-0000-0000-0000-000000000003');
EXECUTE get('00000000-0000-0000-0000-000000000004');
SELECT id FROM t WHERE u IN ('00000000-0000-0000-0000-000000000001'::varchar, '00000000-0000-0000-0000-000000000005'::varchar) ORDER BY 1;
SELECT id FROM t WHERE u BETWEEN '00000000-0000-0000-0000-000000000004'::varchar AND '00000000-0000-0000-0000-000000000009'::varchar ORDER BY 1;
SELECT id FROM t WHERE u = ANY ('{00000000-0000-0000-0000-000000000002}'::varchar[]);
SELECT substr(12345, 2, 2);
CREATE CAST (int AS text) WITH INOUT AS IMPLICIT;
SELECT substr(12345, 2, 2), lpad(7, 3, '0'), 12 LIKE '1%', 12 ~ '^2', 10 < '9'::text, 10 < 9;
CREATE VIEW padded AS SELECT id, lpad(id, 2, '0') AS code FROM t;
ALTER TABLE t RENAME id TO number;
SELECT code FROM padded ORDER BY 1 LIMIT 2;

-- A cast with a function replaces the conversion through text, and only in its own contexts.
CREATE FUNCTION as_json(varchar) RETURNS jsonb LANGUAGE sql IMMUTABLE AS 'SELECT to_jsonb($1)';
CREATE CAST (varchar AS jsonb) WITH FUNCTION as_json(varchar) AS ASSIGNMENT;
SELECT jsonb_typeof('1'::varchar::jsonb), jsonb_typeof('1'::text::jsonb), jsonb_typeof('1'::jsonb);
UPDATE t SET j = label WHERE number = 3 RETURNING j;
SELECT jsonb_typeof('1'::varchar);
CREATE FUNCTION rank_of(m mood) RETURNS int LANGUAGE plpgsql AS $$ BEGIN RETURN array_position(enum_range(m), m); END $$;
SELECT m::int FROM t;
CREATE CAST (mood AS int) WITH FUNCTION rank_of;
SELECT sum(m::int), sum(CAST(m AS int) + 1) FROM t;
INSERT INTO t (number) VALUES ('ok'::mood);
CREATE CAST (bigint AS uuid) WITH INOUT;
SELECT 12345678901234567::bigint::uuid;
CREATE TABLE old (m varchar);
INSERT INTO old VALUES ('happy');
ALTER TABLE old ALTER m TYPE mood;
SELECT m, pg_typeof(m) FROM old;

CREATE TABLE lists (moods mood[]);
INSERT INTO lists VALUES ('{sad}');
UPDATE lists SET moods[2] = 'ok'::varchar RETURNING moods;
DROP TABLE lists;

-- IN converts its operand or the rows of its subquery. No cast leads to the polymorphic operators of enums.
CREATE TABLE tokens (u uuid, v varchar);
INSERT INTO tokens VALUES (md5('a')::uuid, upper(md5('b'))), (md5('b')::uuid, md5('c')), (NULL, NULL);
SELECT u FROM tokens WHERE u IN (SELECT v FROM tokens);
SELECT v, v IN (SELECT u FROM tokens), v NOT IN (SELECT u FROM tokens WHERE u IS NOT NULL) FROM tokens ORDER BY u;
SELECT 'happy'::varchar IN (SELECT m FROM old);
SELECT m FROM old WHERE m IN (SELECT v FROM tokens);
DROP TABLE tokens;

-- The catalog.
COMMENT ON CAST (mood AS int) IS 'the position';
SELECT castsource::regtype, casttarget::regtype, castfunc::regproc, castcontext, castmethod, obj_description(oid, 'pg_cast'),
       pg_describe_object('pg_cast'::regclass, oid, 0)
FROM pg_cast WHERE oid >= 16384 AND castsource::regtype::text !~ 'vec' AND casttarget::regtype::text !~ 'vec' ORDER BY oid;
SELECT pg_describe_object(refclassid, refobjid, 0), deptype FROM pg_depend
WHERE classid = 'pg_cast'::regclass AND objid = (SELECT oid FROM pg_cast WHERE castsource = 'mood'::regtype) ORDER BY 1;
ALTER TYPE mood RENAME TO feeling;
ALTER FUNCTION rank_of RENAME TO position_of;
SELECT 'happy'::feeling::int;

-- Refusals.
CREATE CAST (int AS bigint) WITH INOUT;
CREATE CAST (uuid AS uuid) WITH INOUT;
CREATE CAST (anyelement AS uuid) WITH INOUT;
CREATE CAST (nothing AS uuid) WITH INOUT;
CREATE CAST (date AS int) WITH FUNCTION position_of(feeling);
CREATE CAST (feeling AS date) WITH FUNCTION position_of(feeling);
CREATE CAST (feeling AS date) WITH FUNCTION nothing(feeling);
ALTER CAST (feeling AS int) OWNER TO postgres;
DROP CAST (int AS bigint);
DROP CAST (date AS int);
DROP CAST IF EXISTS (date AS int);
DROP CAST IF EXISTS (nothing AS int);
CREATE ROLE case_caster;
SET ROLE case_caster;
CREATE CAST (date AS int) WITH INOUT;
DROP CAST (feeling AS int);
RESET ROLE;
DROP ROLE case_caster;

-- A cast on a domain is only stored. PostgREST reads it.
CREATE DOMAIN color AS int;
CREATE FUNCTION as_json(color) RETURNS json LANGUAGE sql AS $$ SELECT to_json('#' || to_hex($1)) $$;
CREATE CAST (color AS json) WITH FUNCTION as_json(color) AS IMPLICIT;
SELECT 1::color::json;

-- A cast goes with its function and with its types.
DROP FUNCTION position_of;
DROP FUNCTION position_of CASCADE;
SELECT 'ok'::feeling::int;
BEGIN;
DROP CAST (varchar AS uuid);
ROLLBACK;
UPDATE t SET u = u::varchar WHERE number = 1 RETURNING u;
DROP CAST (varchar AS uuid);
UPDATE t SET u = u::varchar WHERE number = 1 RETURNING u;
DROP TYPE feeling CASCADE;
DROP DOMAIN color CASCADE;
SELECT castsource::regtype, casttarget::regtype FROM pg_cast
WHERE oid >= 16384 AND castsource::regtype::text !~ 'vec' AND casttarget::regtype::text !~ 'vec' ORDER BY oid;
