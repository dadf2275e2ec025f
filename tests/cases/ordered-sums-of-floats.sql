-- sum and avg add floats in the order that the call gives.
CREATE TABLE terms (g int, x float8);
INSERT INTO terms VALUES (1, 1), (1, 1e16), (1, NULL), (1, -1e16), (2, NULL);
SELECT g, sum(x ORDER BY abs(x) DESC, x), sum(x ORDER BY abs(x), x), avg(x ORDER BY abs(x) DESC, x) FROM terms GROUP BY g ORDER BY g;
SELECT sum(x::real ORDER BY abs(x) DESC, x), pg_typeof(sum(x::real ORDER BY x)), pg_typeof(avg(x::real ORDER BY x)) FROM terms;
SELECT sum(x ORDER BY x) FILTER (WHERE g = 3) IS NULL FROM terms;
SELECT sum(x ORDER BY x) FROM (VALUES (1e308::float8), (1e308)) v(x);
