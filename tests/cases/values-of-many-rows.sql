-- One long value beside many rows, subqueries over the items of a row, and means of many intervals.
CREATE TABLE m AS SELECT i AS id, 'name ' || md5(i::text) AS name FROM generate_series(1, 10000) i;
WITH x AS (SELECT jsonb_object_agg(id, name) AS o FROM m) SELECT count(o ->> id::text), max(o ->> (id + 1)::text) FROM m, x;
SELECT count((SELECT json_agg(name) FROM m) ->> (id - 5000)), count((SELECT json_agg(name) FROM m) -> (id * -2)) FROM m;
SELECT '{"a": 1, "\u0062": "x\n", "a": 3}'::json ->> k, '[1, 2]'::jsonb -> k, '7'::jsonb -> n, '{"0": 1}'::jsonb -> n
    FROM (VALUES ('a', 0), ('b', -1), ('0', 1), (NULL, NULL)) v (k, n);
CREATE TABLE d AS SELECT repeat('lorem ipsum ', 25000) AS body;
SELECT sum(octet_length(body) + i) FROM d, generate_series(1, 8200) i;
CREATE TABLE lists (id int, a int[], b int[], j jsonb);
INSERT INTO lists VALUES (1, '{1,2,2,NULL}', '{2,NULL}', '[3,1,2]'), (2, '{1,2}', '{}', '[]'), (3, NULL, '{1}', NULL), (4, '{5,NULL}', '{1}', '[null]');
SELECT id, ARRAY(SELECT unnest(a) EXCEPT SELECT unnest(b) ORDER BY 1), ARRAY(SELECT unnest(a) INTERSECT SELECT unnest(b) ORDER BY 1) FROM lists ORDER BY id;
SELECT id, ARRAY(SELECT unnest(a) EXCEPT ALL SELECT unnest(b) ORDER BY 1), ARRAY(SELECT 1 EXCEPT SELECT unnest(b)) FROM lists ORDER BY id;
SELECT id, (SELECT count(*) FROM (SELECT unnest(a) EXCEPT SELECT unnest('{1,NULL}'::int[]) EXCEPT SELECT id) s) FROM lists ORDER BY id;
SELECT id, (SELECT jsonb_agg(e) FROM jsonb_array_elements(j) e), (SELECT json_agg(e ORDER BY e) FROM jsonb_array_elements(j) e WHERE e <> '1'),
    (SELECT jsonb_object_agg(n, e) FROM jsonb_array_elements(j) WITH ORDINALITY s (e, n)) FROM lists ORDER BY id;
SELECT id, CASE WHEN id = 2 THEN (SELECT jsonb_object_agg(e, e) FROM unnest(a) e) END FROM lists ORDER BY id;
SELECT avg(interval '20 hours' + i % 2 * interval '1 microsecond') FROM generate_series(1, 150000) i;
SELECT * FROM (SELECT 1 UNION ALL SELECT 1 UNION SELECT 2 UNION SELECT 2.5 UNION ALL SELECT 2 UNION ALL (SELECT 3 UNION SELECT 3)) s ORDER BY 1;
SELECT pg_sleep_for('1 ms'), pg_sleep_until('2000-01-01');
SELECT pg_sleep_until('-infinity'), pg_sleep_until(date '2000-01-01');
SELECT pg_sleep_for(1);
