-- The type of an array's items, and that of a group's key, survives subqueries, grouping sets and DISTINCT.
CREATE TYPE level AS ENUM ('low', 'high');
CREATE TABLE t (id int, e level, m jsonb, d interval, a inet, r int4range, tags text[], levels level[], v vector(2), f float8);
INSERT INTO t VALUES (1, 'high', '{"k": 10}', '1 day', '10.0.0.1', '[1,3)', '{b}', '{high}', '[1,2]', 0),
    (2, 'low', '{"k": 9}', '24 hours', '9.0.0.1', '[0,9)', '{a}', '{low}', '[-1,2]', '-0'),
    (3, 'low', '{"k": 100}', '2 hours', '9.0.0.1', 'empty', '{b}', NULL, '[1,2]', 1);
SELECT array_to_json(ARRAY(SELECT json_build_object('id', id) FROM t ORDER BY id));
SELECT to_jsonb(ARRAY(SELECT m FROM t ORDER BY id)), pg_typeof(ARRAY(SELECT m FROM t));
SELECT to_jsonb(ARRAY(SELECT e FROM t ORDER BY id)), array_to_string(ARRAY(SELECT e FROM t ORDER BY id), ',');
SELECT jsonb_build_object('a', ARRAY(SELECT a FROM t ORDER BY id), 'r', ARRAY(SELECT r FROM t ORDER BY id));
SELECT to_jsonb((ARRAY(SELECT m FROM t ORDER BY id))[1]), concat((SELECT array_agg(e ORDER BY id) FROM t));
SELECT to_jsonb(ARRAY(SELECT e FROM t WHERE id < 0)), to_jsonb((SELECT array_agg(tags ORDER BY id) FROM t));
SELECT id FROM t WHERE e = ANY (ARRAY(SELECT e FROM t WHERE id = 2)) ORDER BY id;

SELECT m -> 'k', count(*) FROM t GROUP BY ROLLUP (1) ORDER BY 1;
SELECT jsonb_build_object('m', m), pg_typeof(m) FROM t WHERE id = 1 GROUP BY ROLLUP (m) ORDER BY 1;
SELECT m ->> 'k' FROM (SELECT m FROM t GROUP BY CUBE (m)) s ORDER BY 1;
SELECT v, v <-> '[1,2]', pg_typeof(v) FROM t GROUP BY ROLLUP (v) ORDER BY 1;

SELECT array_agg(DISTINCT m -> 'k'), array_agg(DISTINCT m -> 'k' ORDER BY m -> 'k' DESC) FROM t;
SELECT array_agg(DISTINCT e), array_agg(DISTINCT a), array_agg(DISTINCT r), array_agg(DISTINCT v) FROM t;
SELECT array_agg(DISTINCT tags), array_agg(DISTINCT ROW(e, tags)), cardinality(array_agg(DISTINCT f)) FROM t;
SELECT cardinality(array_agg(DISTINCT d)), (array_agg(DISTINCT d))[1] FROM t;
SELECT e, array_agg(DISTINCT tags ORDER BY tags DESC), count(DISTINCT id) FROM t GROUP BY e ORDER BY e;
SELECT array_agg(DISTINCT levels ORDER BY levels DESC) FROM t WHERE id < 3;
SELECT array_agg(DISTINCT levels ORDER BY levels DESC) FROM t;

-- Each group checks its own arrays.
SELECT e, array_agg(levels ORDER BY id) FILTER (WHERE id < 3), array_agg(ARRAY[m] ORDER BY id DESC) FROM t GROUP BY e ORDER BY e;
SELECT e, array_agg(ARRAY[[id], [id]] ORDER BY id) FILTER (WHERE id > 1) FROM t GROUP BY ROLLUP (e) ORDER BY e;
SELECT id, array_agg(array_fill(id, ARRAY[id])) FROM t GROUP BY id ORDER BY id;
SELECT e, array_agg(array_fill(id, ARRAY[id])) FROM t GROUP BY e;
SELECT e, array_agg(levels) FROM t GROUP BY e;
