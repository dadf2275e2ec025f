-- A function in FROM expands a long value in linear time. A copy of the value for each item would take minutes.
CREATE TABLE docs (id int PRIMARY KEY, numbers int[], items jsonb, body text, v vector(3));
INSERT INTO docs SELECT 1, array_agg(g), jsonb_agg(repeat('x', 100) || g), string_agg(repeat('y', 100) || g, ' '), '[1,2,3]'
FROM generate_series(1, 60000) g;
INSERT INTO docs VALUES (2, NULL, NULL, NULL, NULL), (3, '{}', '[]', 'a b', '[4,5,6]');
SELECT id, sum(n), max(place) FROM docs, unnest(numbers) WITH ORDINALITY u (n, place) GROUP BY id;
SELECT count(*), sum(length(item)) FROM docs, jsonb_array_elements_text(items) item WHERE item LIKE '%7';
SELECT id, count(word), count(body) FROM docs, string_to_table(body, ' ') word GROUP BY id ORDER BY id;
SELECT id, items IS NULL, count(*), count(item) FROM docs LEFT JOIN LATERAL jsonb_array_elements(items) item ON true
GROUP BY 1, 2 ORDER BY 1;
SELECT count(*) FROM docs a CROSS JOIN unnest(a.numbers) n JOIN docs b ON b.id = n;
SELECT id, body, word FROM docs, string_to_table(body, ' ') word WHERE id = 3 ORDER BY word;
SELECT place, avg(x), min(vector_dims(v)) FROM docs, unnest(v::real[]) WITH ORDINALITY u (x, place) GROUP BY place ORDER BY place;
SELECT id, (SELECT count(*) FROM docs b, unnest(b.numbers) n WHERE b.id = a.id) FROM docs a ORDER BY id;
-- The value is read again after its expansion. PostgreSQL would decompress a stored value for each item, so the view computes its values.
CREATE VIEW computed AS SELECT id, numbers || '{}'::int[] AS numbers, items || '[]' AS items, body || '' AS body FROM docs OFFSET 0;
SELECT id, right(items ->> 0, 3), cardinality(numbers), count(*) FROM computed, jsonb_array_elements(items) GROUP BY 1, 2, 3;
SELECT octet_length(body), n FROM computed, unnest(numbers) n WHERE n > cardinality(numbers) - 2 ORDER BY jsonb_typeof(items), n;
SELECT id, jsonb_typeof(items), count(n) FROM computed LEFT JOIN LATERAL unnest(numbers) n ON true GROUP BY 1, 2 ORDER BY 1;
SELECT max(size), sum(n) FROM (SELECT octet_length(body) AS size, unnest(numbers) AS n FROM computed) s;
SELECT id, (SELECT count(*) FROM unnest(numbers) n WHERE n * 2 <= cardinality(numbers)) FROM computed ORDER BY id;
SELECT id, ARRAY(SELECT n FROM unnest(numbers) n WHERE numbers[n + 59997] > 0) FROM computed WHERE id <> 2 ORDER BY id;
-- A function that can fail is not called for a row without items.
SELECT DISTINCT 60000 / cardinality(numbers) FROM computed, unnest(numbers);
SELECT left(x::numeric(2, 1)::text, 2) FROM (VALUES (1.5, '{1}'::int[]), (100.25, '{}')) v (x, a), unnest(a);
-- A second lateral join does not need the source of the first.
SELECT sum(n + m) FROM docs, jsonb_array_elements(items) WITH ORDINALITY e (item, n), generate_series(id, id + 1) m;
