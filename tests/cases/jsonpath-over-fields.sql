-- A path that reads one top-level key runs over a cached field of a segment. It answers as it does for whole documents in memory.
CREATE TABLE d (id int PRIMARY KEY, kind int, meta jsonb, v vector(2));
INSERT INTO d
SELECT n * 20 + kind, kind, CASE jsonb_typeof(doc) WHEN 'object' THEN doc || jsonb_build_object('n', n) ELSE doc END, ARRAY[n * 20 + kind, 0]::real[]
FROM generate_series(0, 17) n, unnest(ARRAY[
    '{"a": 1, "b": 1}', '{"a": 2, "b": 1}', '{"a": "x"}', '{"a": null}', '{"b": {"a": 1}}', '{"a": [1, 3], "b": 1}', '{"a": [[1]]}',
    '{"a": {"c": 1}}', '{"a": true}', '{"a": 0, "q\"": 1}', '[{"a": 1}, {"a": 5, "b": 2}]', '[[{"a": 1}]]', '[]', '1', '"a"', 'null', NULL
]::jsonb[]) WITH ORDINALITY docs (doc, kind);
-- The kinds of documents that pass a filter and the number of their rows, or the error.
CREATE FUNCTION passing(filter text, path text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE answer text;
BEGIN
    EXECUTE 'SELECT concat(array_agg(DISTINCT kind ORDER BY kind), count(*)) FROM d WHERE ' || filter INTO answer USING path;
    RETURN answer;
EXCEPTION WHEN OTHERS THEN
    RETURN SQLSTATE;
END $$;
CREATE VIEW of_paths AS
SELECT path, passing('meta @@ $1::jsonpath', path) AS matching, passing('(meta @@ $1::jsonpath) IS NULL', path) AS unknown,
    passing('meta @? $1::jsonpath', path) AS existing, passing('NOT meta @? $1::jsonpath', path) AS absent
FROM unnest(ARRAY[
    '$.a == 1', 'strict $.a == 1', '$.a != 1', '$.a == null', '$.a > 1 || $.a starts with "x"', '$.a', 'strict $.a', 'strict $.a.c',
    '$.a[*] ? (@ > 2)', '$ ? (@.a == 1)', '$."q\"" == 1', '1 / $.a > 0', '$.a == $.b', '$.a[$.b] == 3', '$ ? (@.a == 1).b', '$.* == 1',
    '$.a.keyvalue().id > 16'
]) WITH ORDINALITY paths (path, place) ORDER BY place;
CREATE VIEW of_filters AS
SELECT passing(filter, path)
FROM (VALUES
    (1, $$jsonb_path_match(meta, $1::jsonpath, '{"value": 2}')$$, '$.a >= $value'),
    (2, $$jsonb_path_match(meta, $1::jsonpath, '{"value": "x"}') OR jsonb_path_match(meta, '$.b == 2')$$, '$.a == $value'),
    (3, $$jsonb_path_match(meta, $1::jsonpath) AND jsonb_path_match(meta, '$.b == 1') AND meta->>'a' = '1'$$, '$.a == 1'),
    (4, $$jsonb_path_match(meta, $1::jsonpath, jsonb_build_object('value', kind))$$, '$.a == $value'),
    (5, $$jsonb_path_match_tz(meta, $1::jsonpath)$$, '$.a < 2'),
    (6, $$jsonb_path_match(meta, $1::jsonpath, '{}', true)$$, '$.a == $value'),
    (7, $$jsonb_path_match(meta, $1::jsonpath)$$, '$.a'),
    (8, $$jsonb_path_match(meta, $1::jsonpath, '{}', true)$$, '$.a'),
    (9, $$jsonb_path_exists(meta, $1::jsonpath)$$, 'strict $.a'),
    (10, $$jsonb_path_exists(meta, $1::jsonpath, '{}', true) IS NULL$$, 'strict $.a'),
    (11, $$CASE WHEN kind < 5 THEN jsonb_path_exists(meta, $1::jsonpath) END$$, 'strict $.a'),
    (12, $$CASE WHEN kind < 3 THEN jsonb_path_exists(meta, $1::jsonpath) END$$, '1 / $.a'),
    (13, $$CASE WHEN kind IN (1, 10) THEN jsonb_path_exists(meta, $1::jsonpath) END$$, '1 / $.a'),
    (14, $$jsonb_path_match(meta, $1::jsonpath)$$, NULL)
) filters (place, filter, path) ORDER BY place;
PREPARE nearest(text, text) AS
SELECT id FROM d WHERE jsonb_path_match(meta, $1::jsonpath, $2::jsonb) OR jsonb_path_match(meta, '$.b == 2') ORDER BY v <-> '[100.2, 0]' LIMIT 3;
TABLE of_paths;
TABLE of_filters;
EXECUTE nearest('$.a == $value', '{"value": 2}');
VACUUM d;
TABLE of_paths;
TABLE of_filters;
-- A cached plan reads the key of each run's path.
EXECUTE nearest('$.a == $value', '{"value": 2}');
EXECUTE nearest('$.a == $value', '{"value": "x"}');
EXECUTE nearest('$.b == $value', '{"value": 1}');
EXECUTE nearest('$.n == $value', '{"value": 4}');
EXECUTE nearest('$.a == $.b', '{}');
-- The field still has the values of deleted rows, on which the path fails.
DELETE FROM d WHERE kind = 5 OR kind > 10;
SELECT passing('jsonb_path_exists(meta, $1::jsonpath)', 'strict $.a');
