-- A clock of two fields with a fraction has minutes and seconds.
SELECT '10:30.5'::time, '10:30'::time, '1:2.'::time, '59:59.9999999'::time, '10:30.5+02'::timetz;
SELECT '2020-01-01 10:30.5'::timestamp;
SELECT '60:30.5'::time;
SELECT '10:30.5:20'::time;
