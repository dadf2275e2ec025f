-- A condition that is written first protects a later cast from text, a unit or a time zone.
CREATE TABLE t (id int, v text, unit text, zone text);
INSERT INTO t VALUES (1, '{"a": 1}', 'day', 'UTC'), (2, 'plain', 'none', 'Nowhere');
SELECT id FROM t WHERE v IS JSON AND v::jsonb ->> 'a' = '1';
SELECT id FROM t WHERE pg_input_is_valid(v, 'json') AND v::json ->> 'a' = '1';
SELECT id FROM t WHERE id = 2 OR v::jsonb ? 'a' ORDER BY id;
SELECT id, id = 2 OR v::jsonb ? 'a', id = 1 AND v::jsonb ? 'a' FROM t ORDER BY id;
SELECT id FROM t WHERE id = 2 OR (ARRAY[v]::jsonb[])[1] ? 'a' ORDER BY id;
SELECT id FROM t WHERE id = 2 OR date_trunc(unit, timestamp '2020-01-01 10:00') < '2020-01-01 01:00' ORDER BY id;
SELECT id FROM t WHERE id = 2 OR date_part(unit, timestamp '2020-01-01 10:00') = 1 ORDER BY id;
SELECT id FROM t WHERE id = 2 OR timestamp '2020-01-01' AT TIME ZONE zone < now() ORDER BY id;
ALTER TABLE t ADD CHECK (id = 2 OR v::jsonb ? 'a');
UPDATE t SET unit = 'hour' WHERE v IS JSON AND v::jsonb ? 'a' RETURNING id;
SELECT id FROM t WHERE v::jsonb ? 'a';
-- A select list is not computed if the filter leaves no row, in the later calls of a function too.
CREATE FUNCTION safe_int(v text) RETURNS int LANGUAGE sql IMMUTABLE AS $$ SELECT v::int WHERE v ~ '^\d+$' $$;
SELECT safe_int(x) FROM (VALUES ('1'), ('abc'), ('def'), ('4')) v (x);
