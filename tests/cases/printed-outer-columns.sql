-- A subquery without FROM prints an outer column with its relation.
CREATE TABLE o (c int, d int);
CREATE VIEW scalar AS SELECT (SELECT c + 1 WHERE d > 0) AS e FROM o;
SELECT pg_get_viewdef('scalar');
CREATE VIEW nested AS SELECT (SELECT s.x FROM (SELECT p.c AS x) s) AS e FROM o p;
SELECT pg_get_viewdef('nested');
