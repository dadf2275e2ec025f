-- A field that a template of to_date or to_timestamp has twice must have one value.
SET timezone = 'UTC';
SELECT to_timestamp('2024-01-15 10:05', 'YYYY-MM-DD HH24:MM');
SELECT to_date('2024 03 Apr', 'YYYY MM Mon');
SELECT to_date('2023 2024', 'YYYY YYYY');
SELECT to_date('2024 05 06', 'YYYY DD DD');
SELECT to_date('2024 04 Apr 07 07', 'YYYY MM Mon DD DD'), to_timestamp('2024 00 05', 'YYYY MI MI');
