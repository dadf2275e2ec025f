-- Fields out of range and fractions in the text of times and intervals.
SELECT '1:999999999999999999'::time;
SELECT '2024-01-05 1:1:9223372036854775807'::timestamp;
SELECT '24:00:00.1'::time;
SELECT '24:00'::time, '23:59:60'::time;
SELECT '2024-01-05T10:00:00.0000025Z'::timestamptz AT TIME ZONE 'UTC', '10:00:00.1234565'::time, '10:00:00.1234575'::time;
SELECT '10:00:00.123456501'::time, '10:00:00.9999996'::time, '0:00:00.0000005'::interval;
SELECT '2.3 months'::interval, '-2.3 months'::interval, '1. day'::interval, '.5 day'::interval, '1.5 weeks'::interval;
SELECT '1.375 years'::interval, '1.125 years'::interval, '-1.99 years'::interval, '1.25 s'::interval;
SELECT '1.2.3 days'::interval;
