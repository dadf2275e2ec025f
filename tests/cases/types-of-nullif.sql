-- NULLIF has the type that the operator = takes at its left.
CREATE TABLE t (i int, n numeric(5,2), r real, v varchar(3), c char(3), net cidr, b bit(2), at time, d date);
INSERT INTO t VALUES (2, 1.50, 0.5, 'a', 'b', '10.0.0.0/8', '01', '01:00', '2020-01-01');
SELECT 5 / nullif(i, 0::float8), 5 / nullif(i, 0::bigint), nullif(n, 0::real), nullif(i, 2::float8) FROM t;
SELECT pg_typeof(nullif(1, 0::float8)), pg_typeof(nullif(i, r)), pg_typeof(nullif(i, 0.0)), pg_typeof(nullif(n, r)), pg_typeof(nullif(r, n)) FROM t;
SELECT pg_typeof(nullif(v, '')), pg_typeof(nullif(v, c)), pg_typeof(nullif(c, v)), pg_typeof(nullif(c, ''::text)), nullif(c, ''::text) || '.' FROM t;
SELECT nullif(net, '::1'), pg_typeof(nullif(net, net)), pg_typeof(nullif(b, b::varbit)), pg_typeof(nullif(at, interval '2 h')), pg_typeof(nullif(d, now())) FROM t;
SELECT pg_typeof(nullif(i, 0::oid)), nullif('pg_class'::regclass, 0) FROM t;
CREATE INDEX ON t (nullif(v, ''), nullif(i, r));
CREATE VIEW ratios AS SELECT 5 / nullif(i, r) AS ratio FROM t;
SELECT ratio, pg_typeof(ratio) FROM ratios;
