-- JSON_ARRAYAGG, JSON_OBJECTAGG and IS JSON.
CREATE TABLE t (id int, name text, doc text CHECK (doc IS JSON OBJECT WITH UNIQUE KEYS));
INSERT INTO t VALUES (1, 'a', '{"a": [{"b": 1}], "b": 2}'), (2, NULL, NULL), (3, 'c', '{}');
INSERT INTO t VALUES (4, 'd', '{"a": [{"b": 1, "\u0062": 2}]}');
INSERT INTO t VALUES (4, 'd', '[]');
SELECT JSON_ARRAYAGG(name ORDER BY id DESC), JSON_ARRAYAGG(name ORDER BY id NULL ON NULL RETURNING jsonb), JSON_ARRAYAGG('x') FROM t;
SELECT JSON_OBJECTAGG(id VALUE name RETURNING jsonb), JSON_OBJECTAGG(id : name ABSENT ON NULL RETURNING jsonb) FILTER (WHERE id > 1) FROM t;
SELECT JSON_ARRAYAGG(id) OVER w, JSON_OBJECTAGG(id : name) OVER w, JSON_OBJECTAGG('k' : id) OVER (ORDER BY id) FROM t WINDOW w AS (ORDER BY id) ORDER BY id;
SELECT JSON_ARRAYAGG(id) IS NULL, pg_typeof(JSON_ARRAYAGG(id RETURNING text)) FROM t WHERE false;
SELECT JSON_OBJECTAGG(name : id) FROM t;
SELECT JSON_ARRAYAGG(DISTINCT id) FROM t;
SELECT s, s IS JSON, s IS NOT JSON VALUE, s IS JSON SCALAR, s IS JSON ARRAY, s IS JSON OBJECT WITHOUT UNIQUE, s IS JSON WITH UNIQUE KEYS
FROM (VALUES (1, ' 1 '), (2, '"a"'), (3, '[1, { "a":1, "a":2}]'), (4, ' {"a":1}'), (5, '{a}'), (6, ''), (7, NULL), (8, '1 2')) v (n, s) ORDER BY n;
SELECT '[]'::jsonb IS JSON ARRAY, '{}'::json IS JSON ARRAY, '\x7b7d'::bytea IS JSON OBJECT, NULL IS JSON, '[' || ']' IS JSON AND NOT 'x' IS JSON;
SELECT 1 IS JSON;
CREATE INDEX valid ON t (id) WHERE doc IS JSON;
CREATE VIEW v AS SELECT JSON_ARRAYAGG(name ORDER BY id) AS names, JSON_OBJECTAGG(id : doc IS NOT JSON ARRAY RETURNING jsonb) AS flags FROM t;
ALTER TABLE t RENAME name TO label;
ALTER TABLE t RENAME doc TO body;
TABLE v;
SELECT id FROM t WHERE body IS JSON AND id > 1;
SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = 't'::regclass;
SELECT pg_get_indexdef('valid'::regclass);
