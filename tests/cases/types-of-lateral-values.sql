-- A value that a lateral subquery computes keeps its type, also where the outer row has no partner.
CREATE TABLE u (id int);
CREATE TABLE k (id int, j jsonb, v vector(2));
INSERT INTO u VALUES (1), (2);
INSERT INTO k VALUES (1, '{"a": 1}', '[1,2]');
SELECT id, to_json(x), pg_typeof(x) FROM u LEFT JOIN LATERAL (SELECT '{}'::jsonb x FROM k WHERE k.id = u.id) s ON true ORDER BY id;
SELECT id, json_build_object('x', x, 'y', y) FROM u LEFT JOIN LATERAL (SELECT j || '{}' x, v + v y FROM k WHERE k.id = u.id) s ON true
ORDER BY id;
SELECT id, row_to_json(s) FROM u LEFT JOIN LATERAL (SELECT json_build_object('a', k.id) x FROM k WHERE k.id = u.id) s ON true ORDER BY id;
SELECT id, to_json(x) FROM u LEFT JOIN LATERAL (SELECT coalesce(jsonb_agg(j), '[]') x FROM k WHERE k.id = u.id) s ON true ORDER BY id;
SELECT id, to_json(x) FROM u, LATERAL (SELECT CASE WHEN count(*) > 0 THEN jsonb_agg(j) END x FROM k WHERE k.id = u.id) s ORDER BY id;
SELECT id, to_json((SELECT j FROM k WHERE k.id = u.id)), to_json((SELECT '{}'::jsonb FROM k WHERE k.id = u.id)) FROM u ORDER BY id;
SELECT jsonb_agg(x ORDER BY id) FROM u LEFT JOIN LATERAL (SELECT j -> 'a' x FROM k WHERE k.id = u.id) s ON true;
