-- Prints characters.txt from a PostgreSQL 16 database with the locale C.UTF-8: psql -XAtf characters.sql
WITH points AS (
    SELECT generate_series(128, 55295) AS n
    UNION ALL SELECT generate_series(57344, 262143)
    UNION ALL SELECT generate_series(917504, 921599)
), classes AS (
    SELECT n, CASE
        WHEN (SELECT tokid FROM ts_parse(3722, chr(n))) = 2 THEN 'letter'
        WHEN (SELECT count(*) FROM ts_parse(3722, 'a' || chr(n))) = 1 THEN 'mark'
        WHEN chr(n) ~ '\s' THEN 'space'
    END AS class FROM points
    UNION ALL SELECT n, (ascii(lower(chr(n))) - n)::text FROM points WHERE lower(chr(n)) <> chr(n)
), runs AS (
    SELECT n, class, n - row_number() OVER (PARTITION BY class ORDER BY n) AS run FROM classes WHERE class IS NOT NULL
)
SELECT to_hex(min(n)) || ' ' || to_hex(max(n)) || ' ' || class FROM runs GROUP BY class, run ORDER BY min(n), class;
