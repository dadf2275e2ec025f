-- Fields out of range and fractions in the text of times and intervals.
SELECT '1:999999999999999999'::time;
SELECT '2024-01-05 1:1:9223372036854775807'::timestamp;
SELECT '24:00:00.1'::time;
SELECT '24:00'::time, '23:59:60'::time;
