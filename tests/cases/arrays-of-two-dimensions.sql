-- A cast of an array of two dimensions converts its elements, not its inner arrays.
SELECT ARRAY[ARRAY['a', 'b'], ARRAY['c', 'd']]::varchar[][], (ARRAY[ARRAY[1, 2], ARRAY[3, 4]])::text[];
SELECT a::text[], a::numeric[] FROM (SELECT array_agg(ARRAY[g, g + 1]) AS a FROM generate_series(1, 2) g) s;
