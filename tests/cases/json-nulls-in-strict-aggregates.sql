-- A strict aggregate omits a JSON null from a jsonb object, but not from a json object or from an array.
CREATE TABLE t (id int, k text, v jsonb);
INSERT INTO t VALUES (1, 'a', '1'), (2, 'a', 'null'), (3, 'b', NULL), (4, 'c', 'null'), (5, 'd', '{"x": null}'), (6, 'e', '"null"');
SELECT jsonb_object_agg_strict(k, v ORDER BY id), jsonb_object_agg(k, v ORDER BY id) FROM t;
SELECT json_object_agg_strict(k, v ORDER BY id), jsonb_agg_strict(v ORDER BY id) FROM t;
SELECT k, jsonb_object_agg_strict(k, v) FROM t GROUP BY k ORDER BY k;
SELECT jsonb_object_agg_unique_strict(k, v), JSON_OBJECTAGG(k : v ABSENT ON NULL RETURNING jsonb) FROM t WHERE id > 1;
SELECT jsonb_object_agg_unique_strict(k, v) FROM t;
SELECT JSON_OBJECT('a': 'null'::jsonb, 'b': 'null' ABSENT ON NULL RETURNING jsonb), JSON_OBJECT('a': 'null'::jsonb ABSENT ON NULL RETURNING json);
