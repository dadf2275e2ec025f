-- The months and the days of an interval are added in two steps, each of which may reach a time that a clock change skips.
SET TimeZone = 'America/New_York';
SELECT timestamptz '2024-02-10 02:30' + interval '1 mon 1 day', timestamptz '2024-04-10 02:30' - interval '1 mon 1 day';
SELECT timestamptz '2024-02-09 02:30' + interval '1 mon 1 day', timestamp '2024-02-10 02:30' + interval '1 mon 1 day';
SELECT timestamptz '2024-01-31 12:00' + interval '1 mon 1 day 1 hour';
SELECT date_add(timestamptz '2023-12-31 01:30Z', interval '3 mon 1 day', 'Europe/Berlin');
