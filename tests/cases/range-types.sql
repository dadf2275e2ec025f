-- CREATE TYPE … AS RANGE.
CREATE FUNCTION gap(time, time) RETURNS float8 IMMUTABLE LANGUAGE sql AS 'SELECT extract(epoch FROM $1 - $2)::float8';
CREATE TYPE timerange AS RANGE (subtype = time, subtype_diff = gap);
CREATE TYPE band AS RANGE (subtype = float8, subtype_diff = float8mi);
CREATE TYPE shelf AS RANGE (subtype = text, collation = "C", multirange_type_name = shelves);
CREATE TYPE keys AS RANGE (subtype = bytea);
CREATE TYPE ids AS RANGE (subtype = uuid);
CREATE TYPE hosts AS RANGE (subtype = inet);
CREATE TYPE prices AS RANGE (subtype = numeric);
CREATE TYPE steps AS RANGE (subtype = integer);
CREATE TYPE bad AS RANGE (collation = "C");
CREATE TYPE bad AS RANGE (subtype = integer, collation = "C");
CREATE TYPE bad AS RANGE (subtype = integer, subtype_diff = int4mi);
CREATE TYPE bad AS RANGE (subtype = integer, multirange_type_name = band);
SELECT band(-2.5, 'NaN') * '(-Infinity,-1]', band(-3, 1) @> -2::float8, steps(1, 2, '(]'), prices(1.0, 2) = prices(1, 2.00), prices(1.0, 2);
SELECT shelf('', 'x "y", \z'), upper(shelf('k', 'ké')), keys('\x00', '\x0000') << '["\\x0001",)', lower(keys('\x000100', NULL));
SELECT hosts('9.0.0.1', '10.0.0.9') @> '10.0.0.2'::inet, ids('00000000-0000-0000-0000-00000000000a', NULL);
SELECT shelves(shelf('m', 'p'), '[c,n)') - '{[e,f)}', shelves(), shelf('q', 'r')::shelves, shelves(VARIADIC ARRAY[shelf('s', 't')]);
SELECT int8multirange(VARIADIC ARRAY[int8range(7, 9), '[1,3]']), int8multirange(int8range(7, 9)), pg_typeof(multirange(band(1, 2)));
SELECT band(2, 1);
SELECT band(true, false);
SELECT steps(1, 2) && int4range(1, 2);
SELECT steps(1, 2) = int4range(1, 2);
CREATE TABLE shifts (
    first time, last time, breaks timerange[] DEFAULT '{}', load band DEFAULT '[0,1]' CHECK (load <@ band(0, 9)),
    hours timerange GENERATED ALWAYS AS (timerange(first, last)) STORED, EXCLUDE USING gist (hours WITH &&)
);
INSERT INTO shifts VALUES ('14:00', '22:00'), ('06:00', '14:00');
INSERT INTO shifts VALUES ('13:00', '15:00');
UPDATE shifts SET breaks = breaks || timerange('10:00', '10:15') WHERE hours @> time '10:00';
VACUUM shifts;
SELECT range_agg(hours), count(DISTINCT load) FROM shifts WHERE hours && '[13:00,15:00)';
CREATE FUNCTION ends(anyrange) RETURNS anyarray LANGUAGE sql AS 'SELECT ARRAY[lower($1), upper($1)]';
CREATE VIEW late AS SELECT timerange(last, NULL), ends(hours) FROM shifts;
CREATE SCHEMA rota;
ALTER TYPE timerange RENAME TO period;
ALTER TYPE period SET SCHEMA rota;
ALTER TYPE band ADD VALUE 'wide';
INSERT INTO shifts VALUES ('01:00', '02:00');
SELECT *, pg_typeof(hours) FROM shifts ORDER BY hours;
SELECT * FROM late ORDER BY 1;
SELECT rngtypid::regtype::text, rngsubtype::regtype, rngmultitypid::regtype, rngcollation, rngsubdiff, opcname
FROM pg_range JOIN pg_opclass ON oid = rngsubopc WHERE rngtypid > 16383 ORDER BY 1;
SELECT typname, typtype, typcategory, typalign, typinput, typsend, typanalyze FROM pg_type WHERE typname LIKE '%band%' ORDER BY 1;
DROP TYPE shelves;
DROP TYPE shelf;
DROP TYPE band;
DROP FUNCTION gap;
DROP FUNCTION gap CASCADE;
SELECT *, to_regtype('shelves'), to_regtype('timemultirange'), to_regclass('late') FROM shifts ORDER BY 1;
CREATE TYPE bad AS RANGE (subtype = date, multirange_type_name = bigint);
