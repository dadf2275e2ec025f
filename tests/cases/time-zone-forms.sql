-- Abbreviations of zones, zones in the notation of POSIX, and rare forms of dates.
SET timezone = 'UTC';
SELECT z, ('2010-07-01 12:00 ' || z)::timestamptz, timestamptz '2020-01-01 12:00+00' AT TIME ZONE z
FROM unnest('{NZDT,npt,HST,IST,VET,SGT,AAA3BBB}'::text[]) z;
SET timezone = 'CET-1CEST,M3.5.0,M10.5.0/3';
SHOW timezone;
SELECT t, to_char(t, 'TZ'), t + interval '1 day'
FROM unnest('{2024-03-30 12:00,2024-03-31 02:30,2024-10-27 01:59,2024-10-27 02:30}'::timestamptz[]) t;
SET timezone = 'nzst-12nzdt,m9.5.0,m4.1.0/3';
SELECT timestamptz '2024-01-01 00:00+00', timestamptz '2024-07-01 00:00+00';
SET timezone = 'UTC+2';
SELECT current_setting('timezone'), timestamptz '2024-01-01 00:00+00';
SET timezone = 'AAA3BBB,M13.1.0,M1.1.0';
SET timezone = 'UTC';
SELECT timestamp 'J2460000.75', date '120240309', timestamptz '4714-11-23 23:00-02 BC';
SELECT timestamptz '4714-11-24 00:00+02 BC';
SELECT timestamptz '2024-01-01 00:00+17';
SELECT make_timestamptz(2024, 1, 1, 0, 0, 0, '+0530'), make_timestamptz(2024, 1, 1, 0, 0, 0, '-3:');
SELECT make_timestamptz(2024, 1, 1, 0, 0, 0, '+20');
SELECT date_bin('300000 days', timestamp '4500-01-01 BC', '4400-01-01 BC');
