-- The two zeros of a float, and all its NaNs, are equal also inside arrays, rows and vectors.
CREATE TABLE t (id int, v vector(2), h halfvec(2), a float8[], r real[], c bpchar);
INSERT INTO t VALUES (1, '[0,1]', '[0,1]', '{0,1}', '{0,1}', 'a'), (2, '[-0,1]', '[-0,1]', '{-0,1}', '{-0,1}', 'a  '),
    (3, '[2,2]', '[2,2]', '{NaN}', '{NaN}', 'b'), (4, NULL, NULL, ARRAY[-'NaN'::float8], ARRAY[-'NaN'::real], NULL);
SELECT min(id), count(*) FROM t GROUP BY a ORDER BY 1;
SELECT min(id), count(*) FROM t GROUP BY r, h ORDER BY 1;
SELECT a, v, count(*) FROM t WHERE id > 1 GROUP BY a, v ORDER BY 1, 2;
SELECT min(id), count(*), grouping(v), v IS NULL FROM t GROUP BY ROLLUP (v) ORDER BY 1, 2;
SELECT min(id), count(*) FROM t GROUP BY ROLLUP (a) ORDER BY 1, 2;
SELECT count(*) FROM (SELECT v FROM t WHERE id = 1 INTERSECT SELECT v FROM t WHERE id = 2) s;
SELECT count(*) FROM (SELECT h FROM t INTERSECT ALL SELECT '[0,1]' FROM generate_series(1, 3)) s;
SELECT count(*) FROM (SELECT a, v FROM t WHERE id = 1 EXCEPT SELECT a, v FROM t WHERE id = 2) s;
SELECT count(*) FROM (SELECT a FROM t UNION SELECT r FROM t) s;
SELECT DISTINCT ON (a) id FROM t ORDER BY a, id;
SELECT DISTINCT ON (v) id FROM t ORDER BY v, id;
SELECT DISTINCT ON (c) id, c FROM t ORDER BY c, id DESC;
SELECT count(*) FROM (SELECT DISTINCT ROW(a[1], 1) FROM t) s;
SELECT id FROM t WHERE v IN (SELECT v FROM t WHERE id = 1) ORDER BY id;
SELECT id FROM t WHERE v IN (SELECT h FROM t WHERE id = 3) ORDER BY id;
SELECT id FROM t WHERE h NOT IN (SELECT h FROM t WHERE id = 2) ORDER BY id;
SELECT id, a IN (SELECT a FROM t WHERE id = 1) FROM t ORDER BY id;
SELECT id FROM t WHERE a IN (SELECT a FROM t WHERE id = 3) ORDER BY id;
SELECT cardinality(array_agg(DISTINCT v)), cardinality(array_agg(DISTINCT h)) FROM t;
SELECT v, a, id::numeric, count(*) FROM t WHERE id < 0 GROUP BY ROLLUP (v, a, 3);
SELECT id, CASE v WHEN '[0,1]' THEN 'zero' WHEN '[2,2]' THEN 'two' END, CASE h WHEN '[-0,1]' THEN 'zero' END FROM t ORDER BY id;
SELECT count(DISTINCT (v, 1)), count(DISTINCT (h, v)) FROM t;
SELECT min(id), count(*) FROM t GROUP BY ROW(ROW(v, 1)) ORDER BY 1;
SELECT json_array_length(json_agg(DISTINCT a[1])), jsonb_array_length(jsonb_agg(DISTINCT v)), json_array_length(json_agg(DISTINCT a)) FROM t;
SELECT json_agg(DISTINCT x), jsonb_agg(DISTINCT x ORDER BY x DESC) ->> 1 FROM (VALUES (interval '1 day'), ('24 hours'), ('2 days'), (NULL)) v (x);
WITH RECURSIVE r (a, c) AS (SELECT a, c FROM t WHERE id = 1 UNION SELECT t.a, t.c FROM r, t WHERE id < 4) SELECT count(*) FROM r;
WITH RECURSIVE r (i) AS (SELECT interval '1 day' UNION SELECT x FROM r, (VALUES (interval '24 hours'), ('30 days'), ('1 mon')) v (x))
SELECT count(*) FROM r;

-- The elements of vectors have two zeros too.
CREATE TABLE signed_vectors (v vector(2), h halfvec(2));
INSERT INTO signed_vectors VALUES ('[-0,1]', '[-0,1]'), ('[0,1]', '[0,1]'), (NULL, NULL);
SELECT count(*) FROM signed_vectors a, signed_vectors b WHERE a.v IS NOT DISTINCT FROM b.v AND NOT a.h IS DISTINCT FROM b.h;
SELECT count(nullif(v, '[0,1]')), count(nullif(h, '[0,1]')), count(nullif(v, '[0,2]')) FROM signed_vectors;
SELECT count(DISTINCT ARRAY[v]), count(*) FILTER (WHERE ARRAY[h] = ARRAY['[0,1]'::halfvec]) FROM signed_vectors;
SELECT count(*) FROM signed_vectors GROUP BY ARRAY[v] ORDER BY 1;
