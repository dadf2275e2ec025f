-- A row without a named type determines the polymorphic parameters, result and state of a routine.
CREATE TABLE readings (sensor int, at int, label text);
INSERT INTO readings VALUES (1, 2, 'b'), (1, 1, 'a'), (2, 3, NULL);
CREATE FUNCTION same(anyelement) RETURNS anyelement LANGUAGE sql AS 'SELECT $1';
CREATE FUNCTION either(a anyelement, b anyelement) RETURNS anyelement LANGUAGE plpgsql AS 'BEGIN RETURN coalesce(a, b); END';
CREATE FUNCTION head(anyarray) RETURNS anyelement LANGUAGE sql AS 'SELECT $1[1]';
CREATE FUNCTION size(anycompatiblearray) RETURNS int LANGUAGE sql AS 'SELECT cardinality($1)';
CREATE FUNCTION keep_first(anyelement, anyelement) RETURNS anyelement LANGUAGE sql STRICT AS 'SELECT $1';
CREATE AGGREGATE first (anyelement) (SFUNC = keep_first, STYPE = anyelement);
SELECT same(ROW(at, label)), either(NULL, ROW(at, label)) FROM readings ORDER BY at;
SELECT to_json(same(r)) FROM (SELECT at, label FROM readings) r ORDER BY at;
SELECT head(array_agg(ROW(at, label) ORDER BY at)), size(array_agg(ROW(at, label))) FROM readings;
SELECT sensor, first(ROW(at, label) ORDER BY at) FROM readings GROUP BY sensor ORDER BY sensor;
SELECT same(NULL);
