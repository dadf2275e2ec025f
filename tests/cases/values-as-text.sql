-- Functions that join values as text use the output form of each type.
CREATE TABLE b (v bytea, k char(3));
INSERT INTO b VALUES ('\x01', 'a'), ('\x02', 'b');
SELECT concat(v), concat(v, '|'), concat(v, NULL::bytea), concat(v, v), v || v FROM b ORDER BY v;
SELECT string_agg(v, '\x00' ORDER BY v), string_agg(k, ',' ORDER BY k), string_agg(DISTINCT k, ';'::char(2)) FROM b;
SELECT string_agg(k, ',') OVER (ORDER BY k) FROM b;
SELECT array_to_string(ARRAY[true, false, NULL], ',', '?'), concat(VARIADIC ARRAY[true, false]);
SELECT 'ab'::varchar LIKE 'ab'::char(5);

-- An array that is built from arrays has their items.
SELECT array_to_string(ARRAY[ARRAY[1, 2], ARRAY[3, 4]], ','), array_to_string(ARRAY(SELECT ARRAY[k::text, 'x'] FROM b ORDER BY k), '');
SELECT 1 = ANY (array_agg(a)), 5 > ALL (array_agg(a)), 9 = ANY (array_agg(a)) FROM (VALUES (ARRAY[1, 2]), (ARRAY[3, 4])) t(a);
SELECT 3 = ANY (ARRAY[ARRAY[1, 2], ARRAY[3, 4]]);
