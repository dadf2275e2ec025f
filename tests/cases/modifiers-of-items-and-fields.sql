-- The items, slices and fields of a column keep its type modifier. Those of a computed value have none.
CREATE TYPE pair AS (code varchar(3), amounts numeric(4,1)[]);
CREATE TABLE source (n numeric(6,2)[], v varchar(5)[], p pair);
CREATE TABLE parts AS
SELECT n[1] AS a, n[1:2] AS b, v[1] AS c, (p).code AS d, (p).amounts[1] AS e, n[1] + 1 AS f, computed[1] AS g
FROM source, (SELECT ARRAY[1.5, 2.5] AS computed) s;
SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'parts'::regclass AND attnum > 0 ORDER BY attnum;
