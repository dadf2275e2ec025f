-- Every operator that gives a boolean may stand before ANY and ALL.
CREATE TABLE doc (id int, meta jsonb, tags text[], path text);
INSERT INTO doc VALUES (1, '{"a": 1, "b": 2}', '{x,y}', 'a/b'), (2, '{"b": 2}', '{}', 'b/c'), (3, NULL, NULL, NULL);
SELECT id, meta @> ANY (ARRAY['{"a": 1}', '{"c": 3}']::jsonb[]), meta @> ALL (ARRAY['{"a": 1}', '{"b": 2}']::jsonb[]),
    meta <@ ANY (ARRAY['{"b": 2, "c": 3}', NULL]::jsonb[]), meta ? ANY (ARRAY['a', 'z']), meta ? ALL ('{}'), path ^@ ANY ('{b/,c/}')
FROM doc ORDER BY id;
PREPARE filtered AS SELECT id FROM doc WHERE meta @> ANY ($1) ORDER BY id;
EXECUTE filtered('{"{\"a\": 1}"}');
EXECUTE filtered('{"{\"b\": 2}", "{}"}');
EXECUTE filtered(NULL);
SELECT 1 << ANY (ARRAY[1]);
SELECT 1 @> ANY (ARRAY[1]);
SELECT meta @> ANY (meta) FROM doc;
