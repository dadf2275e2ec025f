-- The sum and the mean of distinct floats are rounded in the order that the call names.
CREATE TABLE f (x float8, r real);
INSERT INTO f VALUES (1e16, 1e8), (1, 1), (-1e16, -1e8), (3, 3), (0.5, 0.5), (1, 1), (NULL, NULL);
SELECT sum(DISTINCT x ORDER BY x), sum(DISTINCT x ORDER BY x DESC), avg(DISTINCT x ORDER BY x) FROM f;
SELECT sum(DISTINCT r ORDER BY r), sum(DISTINCT r ORDER BY r DESC), avg(DISTINCT r ORDER BY r) FROM f;
SELECT x > 0, sum(DISTINCT x ORDER BY x) FILTER (WHERE x < 10) FROM f GROUP BY 1 ORDER BY 1;
SELECT avg(DISTINCT x ORDER BY x) FROM (VALUES (0::float8), ('-0'), (3)) v (x);
