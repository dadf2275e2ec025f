-- An operator that has no variant for a time takes it as an interval.
CREATE TABLE shifts (day date, at timestamp, length time);
INSERT INTO shifts VALUES ('2024-03-01', '2024-03-01 22:00', '03:30'), ('2024-03-02', NULL, '24:00');
SELECT at + length, length + at, at - length, day - length, day + length FROM shifts ORDER BY day;
SELECT length * 2, 1.5 * length, length / 4, interval '1 day' - length, interval '1 day' + length FROM shifts ORDER BY day;
SELECT (at::timestamptz + length)::timestamp, pg_typeof(at::timestamptz - length), pg_typeof(day - length) FROM shifts ORDER BY day;
SELECT length + length FROM shifts;
SELECT length - at FROM shifts;
SELECT EXTRACT("epoch" FROM length), EXTRACT("hour" FROM at) FROM shifts ORDER BY day;
SELECT sum(t), avg(t), pg_typeof(sum(t)) FROM (VALUES (time '10:00'), ('23:30:01'), (NULL)) v(t);
SELECT avg(t) OVER (ORDER BY t), sum(t) FILTER (WHERE t > '11:00') OVER () FROM (VALUES (time '10:00'), ('23:30')) v(t);
