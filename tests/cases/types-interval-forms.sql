-- Signs that stand apart from their numbers, and the alternative forms of ISO 8601.
SELECT interval '1 month - 1 second', interval '2 days - 12:34:56', interval '@ 1 hour @ 42 minutes', interval '4 millenniums + 1 day';
SELECT interval 'P0002-10-15T10:30:20', interval 'P00021015T103020', interval 'P0002', interval 'P0002-10T1S', interval 'P1YT10:30', interval 'PT10';
SELECT interval 'P-1-2--3', interval 'P0.5-1', interval 'PT1:2:3.5', interval 'P1W', interval 'P1DT';
SELECT interval 'P-00010203', interval 'P00010203.5', interval 'PT-040506', interval 'P00010203-1';
SELECT interval 'P1-2-3-4';
SELECT interval 'P1Y2';
SELECT interval 'P2147483648';
SELECT interval '-';
