-- Escapes in the text of arrays and of json.
SELECT ('{\NULL}'::text[])[1] IS NULL, '{N\ULL,nul\l,"NULL", null ,NULL}'::text[];
CREATE TABLE documents (body json);
INSERT INTO documents VALUES ('{"a": "x\ud800", "b": ["\udc00", "\ud800\ud800"]}');
SELECT body, json_typeof(body), body::text IS JSON FROM documents;
SELECT body ->> 'a' FROM documents;
SELECT body::jsonb FROM documents;
SELECT to_jsonb(body) FROM documents;
SELECT json_strip_nulls(body) FROM documents;
SELECT json_array_elements_text('["\udc00"]');
SELECT json_object_keys('{"\ud800": 1}');
SELECT '"\ud800\u12"'::json;
SELECT '"\ud83d\ude00"'::json #>> '{}';
