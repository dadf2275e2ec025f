-- A cached plan that converts texts follows the labels of enums, the columns of row types and the clock.
CREATE TYPE mood AS ENUM ('sad', 'ok');
CREATE TABLE t (id int PRIMARY KEY, m mood, meta jsonb);
INSERT INTO t VALUES (1, 'sad', '{"at": "now"}'), (2, 'ok', '{"at": "2020-01-01 12:00"}');
VACUUM t;
PREPARE by_label(text) AS SELECT id, m::text FROM t WHERE m = $1::text::mood;
PREPARE by_text(text) AS SELECT id FROM t WHERE m::text = $1;
PREPARE of_row(jsonb) AS SELECT jsonb_populate_record(NULL::t, $1)::text;
PREPARE is_current(int) AS SELECT (meta ->> 'at')::timestamptz = now(), x.at = now() FROM t, jsonb_to_record(meta) x(at timestamptz) WHERE id = $1;
PREPARE of_parameter(text) AS SELECT $1::text::timestamptz = now();
PREPARE of_constant AS SELECT word::timestamptz = now() FROM (SELECT 'now'::text AS word) s;
SELECT 'EXECUTE by_label(''ok'')', 'EXECUTE by_text(''ok'')', 'EXECUTE of_row(''{"m": "ok"}'')', 'EXECUTE is_current(1)',
    'EXECUTE of_parameter(''now'')', 'EXECUTE of_constant' FROM generate_series(1, 4) \gexec
ALTER TYPE mood RENAME VALUE 'ok' TO 'fine';
EXECUTE by_label('fine');
EXECUTE by_label('ok');
EXECUTE by_text('ok');
EXECUTE by_text('fine');
BEGIN;
ALTER TYPE mood RENAME VALUE 'sad' TO 'blue';
SELECT 'EXECUTE by_label(''blue'')' FROM generate_series(1, 3) \gexec
ROLLBACK;
EXECUTE by_label('sad');
ALTER TYPE mood ADD VALUE 'glad';
EXECUTE by_label('glad');
ALTER TABLE t ADD note text;
SELECT 'SELECT jsonb_populate_record(NULL::t, ''{"m": "glad", "note": "n"}'')::text' FROM generate_series(1, 3) \gexec

-- Only the subquery of the chosen branch runs.
PREPARE counted(bool) AS SELECT CASE WHEN $1 THEN (SELECT count(*) FROM t) END, coalesce((SELECT id FROM t WHERE $1 AND id = 2), (SELECT min(id) FROM t));
SELECT format('EXECUTE counted(%L)', i % 2 = 0) FROM generate_series(1, 4) i \gexec
SELECT id FROM t WHERE id = CASE WHEN EXISTS (SELECT FROM t WHERE id = 9) THEN (SELECT sum(id / 0) FROM t) ELSE (SELECT max(id) FROM t) END;
SELECT CASE (SELECT 1) WHEN 1 THEN (SELECT max(m) FROM t) END, count(*) FROM t GROUP BY 1;
SELECT $$SELECT ('no' || 'w')::timestamptz = now(), btrim(x, 'x')::timestamptz = now() FROM (SELECT 'xnowx' AS x) s$$ FROM generate_series(1, 4) \gexec
SELECT $$SELECT ('{"a": "\tnow"}'::jsonb ->> 'a')::timestamptz = now()$$ FROM generate_series(1, 4) \gexec
