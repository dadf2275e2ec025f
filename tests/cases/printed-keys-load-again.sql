-- The keys of aggregates and grouping sets are printed like the expressions that they must match, so the text loads again.
CREATE TABLE item (id int, name text, code varchar(5));
INSERT INTO item VALUES (1, 'a', 'y'), (2, 'a', 'x'), (2, 'b', 'x');
CREATE VIEW codes AS SELECT string_agg(DISTINCT code, ',' ORDER BY code) AS codes FROM item;
SELECT pg_get_viewdef('codes'), pg_get_viewdef('codes', true);
SELECT pg_get_viewdef('codes') \gexec
SELECT pg_get_viewdef('codes', true) \gexec
CREATE VIEW rolled AS SELECT CASE WHEN id > 1 THEN 1 END AS k, id::text AS t, upper(name) AS u FROM item GROUP BY ROLLUP (CASE WHEN id > 1 THEN 1 END, id::text), CUBE (upper(name));
CREATE VIEW mixed AS SELECT id IN (1) AS one, name AS n FROM item GROUP BY ROLLUP (id IN (1), n);
SELECT format('SELECT count(*) FROM (%s) q', rtrim(pg_get_viewdef(name::regclass, pretty), ';')) FROM unnest(ARRAY['rolled', 'mixed']) name, unnest(ARRAY[true, false]) pretty ORDER BY name \gexec
