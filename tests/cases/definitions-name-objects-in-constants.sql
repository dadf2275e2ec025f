-- A regtype, regproc or regprocedure constant in a definition stands for its object, whatever the search path and the later names.
CREATE SCHEMA north;
CREATE SCHEMA south;
CREATE TYPE north.mood AS ENUM ('calm');
CREATE TYPE south.mood AS ENUM ('wild');
CREATE FUNCTION north.twice(int) RETURNS int LANGUAGE sql RETURN $1 * 2;
CREATE FUNCTION north.pick(north.mood, numeric) RETURNS int LANGUAGE sql RETURN 1;
CREATE FUNCTION north.pick(north.mood[], numeric) RETURNS int LANGUAGE sql RETURN 2;
CREATE FUNCTION south.twice(int) RETURNS int LANGUAGE sql RETURN $1 + $1;
SET search_path = north;
CREATE VIEW north.named AS
  SELECT 'mood'::regtype::text AS one, 'mood[]'::regtype::text AS many, 'twice'::regproc::text AS proc,
         'pick(mood[], numeric)'::regprocedure::text AS signature, 'int4'::regtype::text AS built_in, 'lower(text)'::regprocedure::text AS fixed;
CREATE TABLE north.log (id int, ty oid DEFAULT 'mood'::regtype);
SELECT * FROM named;
SET search_path = south;
SELECT * FROM north.named;
ALTER TYPE north.mood RENAME TO "Temper";
ALTER FUNCTION north.twice RENAME TO double;
ALTER FUNCTION north.pick(north."Temper"[], numeric) RENAME TO "Choose";
SELECT * FROM north.named;
INSERT INTO north.log (id) VALUES (1) RETURNING ty::regtype;
SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adrelid = 'north.log'::regclass;
SET search_path = north;
SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adrelid = 'north.log'::regclass;
DROP FUNCTION north.pick(north."Temper", numeric);
DROP FUNCTION north.double;
DROP FUNCTION north.double CASCADE;
SELECT count(*) FROM pg_views WHERE viewname = 'named';
-- A lookup by the referenced table finds the definitions that name it only in a constant.
CREATE TABLE north.target (id int);
CREATE TABLE north.pointer (to_table oid DEFAULT 'target'::regclass);
CREATE VIEW north.pointing AS SELECT 'target'::regclass::oid > 0 AS found;
SELECT classid::regclass::text FROM pg_depend WHERE refobjid = 'north.target'::regclass AND deptype = 'n' ORDER BY 1;
-- The constants of a body in the standard's form are read when it is defined.
SET TimeZone = 'Asia/Tokyo';
CREATE FUNCTION north.moment() RETURNS timestamptz LANGUAGE sql RETURN '2024-01-01 09:00'::timestamptz;
CREATE TABLE north.events (at timestamptz, kind text);
CREATE PROCEDURE north.record() LANGUAGE sql BEGIN ATOMIC INSERT INTO events VALUES ('2024-01-01 09:00', '"Temper"'::regtype::text); END;
SET TimeZone = 'UTC';
SET search_path = south;
CALL north.record();
SELECT north.moment(), * FROM north.events;
RESET search_path;
DROP SCHEMA north, south CASCADE;
