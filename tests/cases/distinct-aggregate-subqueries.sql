-- The sort key of an aggregate with DISTINCT matches an argument that is a volatile subquery.
CREATE FUNCTION f() RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN 1; END';
SELECT array_agg(DISTINCT (SELECT f()) ORDER BY (SELECT f())) FROM generate_series(1, 3);
