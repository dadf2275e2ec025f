-- Prefixes, fractions and offsets in the templates of to_char and to_timestamp.
SET TIME ZONE 'Asia/Kolkata';
SELECT to_char(timestamp '2024-01-05 01:02:03.004', 'FMSS.FMMS FMUS FMFF4|TMDD TMMonth TMDay TMMM|FM DD|OF TZH:TZM TZ|');
SELECT to_char(timestamptz '2024-01-05', 'OF FMOF FMTZH TZ'), to_char(interval '-0.005 s', 'MS US');
SET TIME ZONE 'UTC';
SELECT to_char(0.15::real, '0.9'), to_char(0.15::float8, '0.9'), to_char(19.995::real, '99.99'), to_char(0.1::real, '0.999');
SELECT to_timestamp('2024-01-05 03.5', 'YYYY-MM-DD SS.MS'), to_timestamp('2024-01-05 03.0012', 'YYYY-MM-DD SS.US');
SELECT to_date('-999999-01-01', 'YYYY-MM-DD');
SELECT to_timestamp('-5000-01-01', 'YYYY-MM-DD');
