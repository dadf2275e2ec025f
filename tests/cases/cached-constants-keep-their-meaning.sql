-- Parameters and subqueries keep their SQL types when a filter folds the expressions over them.
CREATE TYPE mood AS ENUM ('sad', 'ok');
CREATE TABLE t (id int, m mood, x jsonb[], c char(3)[], doc jsonb);
INSERT INTO t VALUES (1, 'sad', ARRAY['1'::jsonb], '{a}', '{"m": ["sad"], "v": "[1,2]"}'), (2, 'ok', ARRAY['2'::jsonb], '{b}', '{"m": ["ok"], "v": {"a": 1}}');
PREPARE moods(mood) AS SELECT id FROM t WHERE doc @> jsonb_build_object('m', ARRAY[$1]);
EXECUTE moods('ok');
EXECUTE moods('ok');
EXECUTE moods('sad');
PREPARE documents(jsonb) AS SELECT id FROM t WHERE doc->'v' = to_jsonb(coalesce($1, '0')) OR x = ARRAY[$1];
EXECUTE documents('{"a": 1}');
EXECUTE documents('{"a": 1}');
EXECUTE documents('1.0');
PREPARE chosen(mood, bool) AS SELECT id FROM t WHERE doc->'m'->>0 = concat(CASE WHEN $2 THEN greatest($1, 'sad') ELSE (ARRAY[$1])[1] END);
EXECUTE chosen('ok', true);
EXECUTE chosen('ok', true);
EXECUTE chosen('sad', false);
SELECT id FROM t WHERE x = ARRAY['1'::jsonb];
SELECT id FROM t WHERE x = ARRAY['2'::jsonb];
SELECT id FROM t WHERE x = ARRAY['1'::jsonb];
SELECT id FROM t WHERE doc @> jsonb_build_object('m', ARRAY[(SELECT max(m) FROM t)]);
SELECT id FROM t WHERE doc->'m'->0 = to_jsonb(coalesce((SELECT max(m) FROM t), 'sad'));
SELECT id FROM t WHERE doc->'m'->0 = to_jsonb((SELECT min(m) FROM t));
PREPARE prune(mood) AS DELETE FROM t WHERE NOT doc @> jsonb_build_object('m', ARRAY[$1]);
EXECUTE prune('ok');
EXECUTE prune('ok');
SELECT id FROM t;
-- Filters whose constants print alike have bitmaps of their own.
CREATE TABLE f (id int, v vector(1), d date, s timestamp, a int[]);
INSERT INTO f SELECT g, ARRAY[g]::vector, (ARRAY['infinity', '-infinity'])[g % 2 + 1]::date, (ARRAY['infinity', '-infinity'])[g % 2 + 1]::timestamp,
  (ARRAY['{}', '{NULL}'])[g % 2 + 1]::int[] FROM generate_series(1, 3000) g;
VACUUM f;
SELECT id FROM f WHERE d = 'infinity' ORDER BY v <-> '[0]' LIMIT 1;
SELECT id FROM f WHERE d = 'infinity' ORDER BY v <-> '[0]' LIMIT 1;
SELECT id FROM f WHERE d = '-infinity' ORDER BY v <-> '[0]' LIMIT 1;
SELECT id FROM f WHERE s = 'infinity' ORDER BY v <-> '[0]' LIMIT 1;
SELECT id FROM f WHERE s = 'infinity' ORDER BY v <-> '[0]' LIMIT 1;
SELECT id FROM f WHERE s = '-infinity' ORDER BY v <-> '[0]' LIMIT 1;
SELECT id FROM f WHERE a = '{}' ORDER BY v <-> '[0]' LIMIT 1;
SELECT id FROM f WHERE a = '{}' ORDER BY v <-> '[0]' LIMIT 1;
SELECT id FROM f WHERE a = '{NULL}' ORDER BY v <-> '[0]' LIMIT 1;
-- An SQL function reads its literal 'now' for each statement.
CREATE FUNCTION moment() RETURNS timestamptz STABLE LANGUAGE sql AS $$ SELECT 'now'::timestamptz $$;
SELECT moment() = now();
SELECT moment() = now();
SELECT moment() = now();
CREATE FUNCTION called_moment() RETURNS timestamptz SECURITY DEFINER LANGUAGE sql AS $$ SELECT 'now'::timestamptz $$;
PREPARE moments AS SELECT moment() = now(), called_moment() = now();
EXECUTE moments;
