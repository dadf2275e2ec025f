-- A name drops the padding of a char(n), and the integer of a "char" is its byte.
SELECT 'a'::char(3)::name::text || '|', length('a '::text::name::text);
SELECT c::"char"::int FROM (VALUES (1, 'a'), (2, '1'), (3, ''), (4, 'é'), (5, '\'), (6, NULL)) AS v (n, c) ORDER BY n;
