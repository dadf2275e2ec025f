-- Two sets from one outer row that an equality joins. Each is computed once for that row.
CREATE TABLE pairs (id int PRIMARY KEY, a int[], b int[], doc jsonb);
INSERT INTO pairs VALUES (1, '{1,2,3}', '{3,2,9,2}', '["x","y"]'), (2, '{}', '{5}', '[]'), (3, '{4,NULL}', NULL, NULL), (4, '{7,8,7}', '{NULL,7}', '["p","q","r"]');
SELECT id, x, y FROM pairs, unnest(a) WITH ORDINALITY u(x, i), unnest(b) WITH ORDINALITY v(y, j) WHERE i = j ORDER BY id, i;
SELECT id, array_agg(x + y) FROM pairs, unnest(a) WITH ORDINALITY u(x, i), unnest(b) WITH ORDINALITY v(y, j) WHERE j = i AND id < 4 GROUP BY id ORDER BY id;
SELECT id, i, x, y FROM pairs CROSS JOIN LATERAL unnest(a) WITH ORDINALITY u(x, i) LEFT JOIN LATERAL unnest(b) WITH ORDINALITY v(y, i) USING (i) ORDER BY id, i;
SELECT id, x, y FROM pairs CROSS JOIN unnest(a) x LEFT JOIN unnest(b) y ON x = y AND y > id ORDER BY 1, 2, 3;
SELECT id, x, y FROM pairs CROSS JOIN unnest(a) x LEFT JOIN unnest(b) y ON true WHERE x = y ORDER BY 1, 2, 3;
SELECT id, x, y FROM pairs LEFT JOIN unnest(a) x ON true JOIN unnest(b) y ON x = y ORDER BY 1, 2, 3;
SELECT id, x, y, z FROM pairs, unnest(a) WITH ORDINALITY u(x, i), unnest(b) WITH ORDINALITY v(y, j), jsonb_array_elements_text(doc) WITH ORDINALITY w(z, k)
WHERE i = j AND k = i ORDER BY id, i;
SELECT p.id, x, q.id FROM pairs p, unnest(a) x, unnest(b) y, pairs q WHERE x = y AND q.id = y ORDER BY 1, 2, 3;
SELECT id, x, y FROM pairs, unnest(a) x, generate_series(1, x) y WHERE x = y + 1 ORDER BY 1, 2;
SELECT id, (SELECT sum(x * y) FROM unnest(a) WITH ORDINALITY u(x, i) JOIN unnest(b) WITH ORDINALITY v(y, i) USING (i)) FROM pairs ORDER BY id;
SELECT id, ARRAY(SELECT x FROM unnest(a) x LEFT JOIN unnest(b) y ON x = y WHERE y IS NULL) FROM pairs ORDER BY id;
SELECT id, ARRAY(SELECT x FROM unnest(a) x JOIN unnest('{2,7}'::int[]) y ON x = y) FROM pairs ORDER BY id;
SELECT id, ARRAY(SELECT y FROM unnest('{2,7}'::int[]) x JOIN unnest(b) y ON x = y) FROM pairs ORDER BY id;
SELECT id FROM pairs WHERE EXISTS (SELECT FROM unnest(a) x, unnest(b) y WHERE x = y) ORDER BY id;
SELECT id, (SELECT count(*) FROM pairs q, unnest(q.a) x, unnest(p.b || q.id) y WHERE x = y) FROM pairs p ORDER BY id;
SELECT id, x, n FROM pairs, unnest(a) x, LATERAL (SELECT y, count(*) AS n FROM unnest(b) y GROUP BY y) c WHERE c.y = x ORDER BY 1, 2;
-- The pairs have the order of the first set.
SELECT id, ARRAY(SELECT x FROM unnest(b) x LEFT JOIN unnest(a) y ON x = y), ARRAY(SELECT x FROM unnest(b) x JOIN unnest(a) y ON x = y) FROM pairs ORDER BY id;
SELECT id, string_agg(concat(x, '/', y), ' ') FROM pairs CROSS JOIN unnest(b) WITH ORDINALITY u(x, i) LEFT JOIN unnest(a) WITH ORDINALITY v(y, j) ON i = j AND y <> 2 WHERE id = 1 GROUP BY id;
SELECT id, (SELECT x FROM unnest(b) x JOIN unnest(a) y ON x = y LIMIT 1) FROM pairs ORDER BY id;
-- The second set is not computed for a row whose first set has no candidate.
CREATE TABLE documents AS SELECT * FROM (VALUES (1, '{a}'::text[], '{"a": 1}'::jsonb), (2, '{}', '[1]'), (3, '{list}', '[2]')) v(id, keys, doc);
SELECT id, k FROM documents, unnest(keys) k, jsonb_each(doc) e WHERE e.key = k AND k <> 'list';
SELECT id, k FROM documents, unnest(keys) k, jsonb_each(doc) e WHERE e.key = k AND length(k) <= id;
SELECT id FROM documents WHERE id < 3 AND EXISTS (SELECT FROM unnest(keys) k, jsonb_each(doc) e WHERE e.key = k);
SELECT id, ARRAY(SELECT e.value FROM unnest(keys) k, jsonb_each(doc) e WHERE e.key = k AND k <> 'list') FROM documents WHERE id < 3 ORDER BY id;
SELECT id, x FROM pairs CROSS JOIN unnest(a) x JOIN generate_series(1, 6 / cardinality(a)) y ON x = y ORDER BY 1, 2;
CREATE TABLE queue (id serial, message int);
CREATE FUNCTION send(messages int[]) RETURNS SETOF int LANGUAGE sql AS 'INSERT INTO queue (message) SELECT unnest(messages) RETURNING id';
SELECT x, sent FROM pairs, unnest(a) WITH ORDINALITY u(x, i), send(a) WITH ORDINALITY s(sent, j) WHERE i = j AND id = 1 ORDER BY x;
SELECT count(*) FROM queue;
-- The input of an aggregate makes its calls although nothing reads the aggregate.
WITH sent AS (SELECT send('{1}')) SELECT 1 FROM (SELECT count(*) FROM sent) c;
WITH sent AS (SELECT nextval('queue_id_seq') FROM pairs), c AS (SELECT count(*) FROM sent) SELECT count(*) FROM pairs, c;
SELECT 1 FROM (SELECT count(*) FROM send('{1}')) c;
SELECT count(*), currval('queue_id_seq') FROM queue;
