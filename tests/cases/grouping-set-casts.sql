-- Keys of grouping sets that begin with a parenthesis, as pg_dump writes casts.
CREATE TABLE t (id int, a text);
INSERT INTO t VALUES (1, 'x'), (2, 'y');
CREATE VIEW v AS SELECT (id)::text AS id, count(*) FROM t GROUP BY ROLLUP((id)::text);
SELECT * FROM v ORDER BY 1;
SELECT (id)::text, (id + 1) * 2, a FROM t GROUP BY CUBE((id)::text, (id + 1) * 2), ROLLUP((a, id)) ORDER BY 1, 2, 3;
SELECT (id)::text, a FROM t GROUP BY GROUPING SETS ((id)::text, (a), ()) ORDER BY 1, 2;
