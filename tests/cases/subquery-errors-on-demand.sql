-- A subquery raises its error only if its value is needed, in the first execution of a statement and in later ones.
CREATE TABLE t (id int, g int, s text);
INSERT INTO t VALUES (1, 1, 'x'), (2, 1, '2');

SELECT CASE WHEN (SELECT count(*) FROM t) = 1 THEN (SELECT id FROM t) END;
SELECT CASE WHEN (SELECT count(*) FROM t) = 2 THEN (SELECT id FROM t) END;
SELECT coalesce((SELECT id FROM t WHERE id = 1), (SELECT id FROM t));
SELECT coalesce((SELECT id FROM t WHERE id = 9), (SELECT id FROM t));
SELECT CASE WHEN (SELECT count(*) FROM t WHERE id > 9) = 0 THEN 0 ELSE (SELECT 100 / count(*) FROM t WHERE id > 9) END;
SELECT id, CASE WHEN id > 5 THEN (SELECT s::int FROM t WHERE id = 1) ELSE id END FROM t ORDER BY id;
SELECT id, CASE WHEN id > 1 THEN (SELECT s::int FROM t WHERE id = 1) ELSE id END FROM t ORDER BY id;
SELECT id FROM t WHERE g = 1 OR id = (SELECT id FROM t) ORDER BY id;
SELECT id FROM t WHERE id = 1 OR id = (SELECT id FROM t) ORDER BY id;
SELECT id FROM t WHERE id = (SELECT id FROM t);
SELECT id FROM t ORDER BY id + (SELECT 1 / min(id - 1) FROM t) LIMIT 1;
UPDATE t SET g = (SELECT g FROM t) WHERE id > 9;
UPDATE t SET g = (SELECT g FROM t);

PREPARE ratio(int) AS SELECT CASE WHEN $1 = 0 THEN 0 ELSE (SELECT 100 / $1) END;
EXECUTE ratio(0);
EXECUTE ratio(0);
EXECUTE ratio(5);
EXECUTE ratio(0);
PREPARE optional(text) AS SELECT id FROM t WHERE $1 = '' OR id IN (SELECT $1::int) ORDER BY id;
EXECUTE optional('2');
EXECUTE optional('');
EXECUTE optional('');
EXECUTE optional('x');
EXECUTE optional('1');

CREATE FUNCTION items(j jsonb) RETURNS text[] LANGUAGE sql AS $$
    SELECT CASE WHEN jsonb_typeof(j) = 'array' THEN ARRAY(SELECT jsonb_array_elements_text(j)) END $$;
SELECT items('1');
SELECT items('1');
SELECT items(j) FROM (VALUES ('[1]'::jsonb), ('2'), ('[3, 4]'), ('{}')) v(j);
CREATE FUNCTION refers(s text) RETURNS bool LANGUAGE plpgsql AS $$
BEGIN
    IF s ~ '^\d+$' AND EXISTS (SELECT FROM t WHERE id = refers.s::int) THEN
        RETURN true;
    END IF;
    RETURN false;
END $$;
SELECT refers(v) FROM unnest(ARRAY['x', 'x', '1', 'y', '7']) v;
CREATE FUNCTION missing(what text) RETURNS int LANGUAGE plpgsql AS $$ BEGIN RAISE no_data_found; END $$;
SELECT coalesce((SELECT id FROM t WHERE id = 1), (SELECT missing('row')));
SELECT coalesce((SELECT id FROM t WHERE id = 9), (SELECT missing('row')));

-- A correlated EXISTS runs only for the rows that reach it.
SELECT CASE WHEN s ~ '^\d+$' THEN EXISTS (SELECT FROM t x WHERE x.id = t.s::int) END FROM t ORDER BY id;
SELECT id FROM t WHERE s = 'x' OR EXISTS (SELECT FROM t x WHERE x.id = t.s::int) ORDER BY id;

VACUUM t;
SELECT id FROM t WHERE g = 1 OR id = (SELECT id FROM t) ORDER BY id;
SELECT id FROM t WHERE id = 1 OR id = (SELECT id FROM t) ORDER BY id;
BEGIN ISOLATION LEVEL SERIALIZABLE;
SELECT id FROM t WHERE g = 1 OR id = (SELECT id FROM t) ORDER BY id;
INSERT INTO t VALUES (3, 1, '3');
COMMIT;
