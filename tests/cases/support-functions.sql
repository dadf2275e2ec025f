-- The functions behind prefix operators, aggregates and hash indexes, called by their names.
SET timezone = 'UTC';
SELECT int4um(3), int8abs(-4), float8up('2'), int2not(1::int2), dsqrt(16), interval_um('1 day');
SELECT circle_center('<(1,2),3>'), poly_npoints('((0,0),(1,1),(2,0))'), lseg_length('(0,0),(3,4)');
SELECT int4um('a'::text);
SELECT int8inc(1), int8dec(1), numeric_inc(1.5), int4_sum(NULL, 2), int4_sum(1, NULL), int8_sum(1, 2);
SELECT int4inc(2147483647);
SELECT timestamptz(date '2024-03-09', time '10:00'), "timestamp"(date '2024-03-09', time '10:00');
SELECT hashint2(n::int2), hashint4(n), hashint8(n * 5000000000), hashint4extended(n, n), hashfloat4(n), hashfloat8extended(n, 7),
    hash_numeric(n * 1.5), hash_numeric_extended(n, 0), hashoid(n) FROM unnest('{0,-7,9,NULL}'::int[]) n;
SELECT hashname('a'), hashbpchar('a  '), time_hash('10:00'), timestamp_hash('2024-03-09'), interval_hash('1 mon'),
    uuid_hash_extended('00000000-0000-0000-0000-000000000001', 3), hashmacaddr('01:02:03:04:05:06'), hashint4extended(1, NULL);
SELECT to_char(12.5, 'L99.99'), to_char(-3, 'FM9L'), to_number('€12.50', 'L99.99'), regoperator('-(int8,int8)');
SELECT hash_array('{1,NULL,2}'::int[]), hash_array_extended('{a,b}'::text[], 5);
SELECT format('%I', NULL);
SELECT 'a.b'::regrole;
SELECT x, count(*) OVER (ORDER BY x RANGE BETWEEN '1.5' PRECEDING AND 'infinity' FOLLOWING) FROM unnest('{1,2,4}'::float8[]) x;
