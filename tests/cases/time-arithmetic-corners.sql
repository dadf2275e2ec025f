-- Arithmetic and fields of intervals with mixed signs, and of infinite values.
SELECT justify_days('1 mon -1 hour'), justify_days('-30 days 1 hour'), justify_days('1 mon -1 day');
SELECT justify_interval('1 mon -1 hour'), justify_interval('-1 mon 1 hour'), justify_interval('1 mon 1 day -25 hours');
CREATE TABLE periods (id int, opened date, closed date);
INSERT INTO periods VALUES (1, NULL, 'infinity'), (2, '2024-01-01', '2024-01-05'), (3, '-infinity', NULL);
SELECT id, closed - opened FROM periods ORDER BY id;
SET TIME ZONE INTERVAL '-3:30';
SELECT extract(year FROM timestamptz 'infinity'), date_part('epoch', timestamptz 'infinity'), extract(day FROM timestamptz 'infinity');
SET TIME ZONE 5.75;
SELECT extract(year FROM timestamptz '-infinity');
