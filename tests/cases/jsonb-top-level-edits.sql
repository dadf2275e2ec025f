CREATE TABLE d (id int, j jsonb);
INSERT INTO d VALUES (1, '{"a": 1, "bb": {"c": [1, 2]}, "é": null, "a\"": 2}'), (2, '[1, "a", ["a"], {"a": 1}, "bb"]'), (3, '[]'), (4, '{}'),
    (5, NULL), (6, '"[x]"'), (7, '3'), (8, 'null'), (9, '[[]]'), (10, '{"a": 2, "b": 3, "\n": 4}');
SELECT a.id, b.id, a.j || b.j FROM d a, d b ORDER BY 1, 2;
SELECT id, j || '{"z":1,  "b":2,"b":3, "n":1e2}', '{"z":1,"a" :2}' || j FROM d ORDER BY id;
SELECT id, j - 'a', j - 'a"', j - ARRAY['a', 'bb', NULL], j - '{}'::text[] FROM d WHERE id < 6 ORDER BY id;
SELECT id, place, j - place FROM d, generate_series(-6, 6) place WHERE id IN (2, 3, 5, 9) ORDER BY 1, 2;
SELECT j - NULL::text, j - NULL::int, j - NULL::text[], j || NULL FROM d WHERE id = 6;
SELECT j - 'a' FROM d WHERE id = 6;
SELECT j - 1 FROM d WHERE id = 7;
SELECT j - 1 FROM d WHERE id = 1;
SELECT id, jsonb_typeof(j), json_typeof(j::json) FROM d ORDER BY id;
SELECT json_typeof(' 1'), json_typeof(E'\n[ ]'), json_typeof(' false'), json_array_length(' [ 1 , [2,3] ] '), json_array_length(E'[\n]');
SELECT jsonb_array_length(j) FROM d WHERE id IN (2, 3, 5, 9) ORDER BY id;
SELECT jsonb_array_length(j) FROM d WHERE id = 1;
SELECT jsonb_array_length(j) FROM d WHERE id = 6;
