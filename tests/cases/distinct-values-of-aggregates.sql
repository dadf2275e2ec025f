-- DISTINCT holds when an aggregate stands beside others, has a filter, or is part of grouping sets.
CREATE EXTENSION IF NOT EXISTS vector;
CREATE TABLE t (g int, e vector(2), free vector, h halfvec(2), n int, b bit(3));
INSERT INTO t SELECT g, e::vector, e::vector, e::halfvec, n, n::bit(3)
FROM (VALUES (1, '[1,2]', 1), (1, '[1,2]', 1), (1, '[4,8]', 2), (2, '[0,1]', 5), (2, '[-0,1]', 5), (2, NULL, NULL), (3, NULL, NULL)) v (g, e, n);
SELECT avg(DISTINCT e), sum(DISTINCT free), sum(DISTINCT h), avg(e), count(*) FROM t;
SELECT g, avg(DISTINCT e), avg(DISTINCT h), bit_xor(DISTINCT n), bit_xor(DISTINCT b), count(*) FROM t GROUP BY g ORDER BY g;
SELECT g, sum(DISTINCT e) FROM t GROUP BY ROLLUP (g) ORDER BY g;
SELECT avg(DISTINCT e) FILTER (WHERE g = 1), bit_xor(DISTINCT n::int8) FILTER (WHERE g = 1) FROM t;
SELECT avg(DISTINCT e), bit_xor(DISTINCT n::int2), count(*) FROM t WHERE g > 5;
SELECT avg(DISTINCT e) FROM t;
SELECT g, bit_xor(DISTINCT n) FROM t GROUP BY g ORDER BY g;
SELECT g, bit_xor(DISTINCT b) FROM t GROUP BY g ORDER BY g;
SELECT k, (SELECT sum(DISTINCT e) FROM t WHERE g = k) FROM generate_series(1, 4) k ORDER BY k;
SELECT i % 3, sum(DISTINCT ARRAY[i % 3000, 1]::vector), bit_xor(DISTINCT i % 3001), count(*) FROM generate_series(1, 40000) i GROUP BY 1 ORDER BY 1;
SELECT sum(DISTINCT v), count(*) FROM (VALUES ('[1]'::vector), ('[1,2]')) s (v);
SELECT sum(DISTINCT e) OVER () FROM t;

-- The name of a vector type can be called as a cast from text.
SELECT vector('[1,2]'), halfvec('[1,2]'::text), sparsevec('{1:1}/2'::varchar), vector(NULL::text);
SELECT vector('one');
