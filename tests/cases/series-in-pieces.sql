-- A series makes its rows on demand, whatever its bounds and its type.
SET timezone = 'UTC';
CREATE TABLE t (id int PRIMARY KEY, n bigint);
INSERT INTO t VALUES (1, 9000000000), (2, 20000), (3, NULL), (4, 0), (5, 3), (6, 30000);
SELECT generate_series(1, (SELECT n FROM t WHERE id = 1)) LIMIT 2;
SELECT id, generate_series(1, n) FROM t WHERE id = 1 LIMIT 2;
SELECT generate_series(0.5, 1e15, 0.25) LIMIT 2;
SELECT generate_series(timestamp '2020-01-01', timestamp 'infinity', interval '1 second') LIMIT 2;
SELECT generate_series(date '2020-01-01', date '9999-01-01', interval '1 second') LIMIT 2;
SELECT generate_series(1, 2000000000), generate_series(5, 6) LIMIT 3;
PREPARE first_two (bigint) AS SELECT generate_series(1, $1) LIMIT 2;
EXECUTE first_two(3);
EXECUTE first_two(3);
EXECUTE first_two(9000000000);
-- A series that never ends, or that overflows much later, has its first rows.
SELECT generate_series(timestamp '-infinity', timestamp '2020-01-01', interval '1 day') LIMIT 2;
PREPARE first_day (interval) AS SELECT generate_series(timestamp '2020-01-01', timestamp 'infinity', $1) LIMIT 1;
EXECUTE first_day('2 years');
EXECUTE first_day('2 years');
EXECUTE first_day('2 years');
DELETE FROM t WHERE id = 1;
-- The pieces of a row continue each other, also in the lists and the numbers beside the series.
SELECT id, count(*), sum(g), max(g) FROM t, generate_series(1, n) g GROUP BY id ORDER BY id;
SELECT id, count(g), sum(g * o) FROM t LEFT JOIN generate_series(n, 1, -2) WITH ORDINALITY s (g, o) ON true GROUP BY id ORDER BY id;
SELECT count(*), count(a), count(b), sum(a * o), sum(b * o) FROM t, ROWS FROM (generate_series(1, n), unnest(ARRAY(SELECT generate_series(1, 25000)))) WITH ORDINALITY s (a, b, o);
SELECT count(*), count(*) FILTER (WHERE g = o * 0.5) FROM generate_series(0.5, 40000, 0.5) WITH ORDINALITY s (g, o);
SELECT count(*), max(g) FROM t, generate_series(timestamptz '2020-01-31', timestamptz '2020-01-31' + n * interval '20 days', interval '1 month') g WHERE id = 2;
SELECT generate_series(9223372036854775806, 9223372036854775807, n) FROM t WHERE id = 5;
SELECT generate_series(1, 5, n) FROM t WHERE id = 4;
-- Times with a zone may be infinite, or later than Arrow's calendar reaches.
SELECT generate_series(timestamptz 'infinity', 'infinity', '1 day') LIMIT 1;
SELECT generate_series(timestamptz '280000-01-01', '280000-01-02', '1 day');
-- The first rows of a table are read in rounds, whose series come in pieces too.
SELECT count(*) FROM (SELECT id, generate_series(1, n * 10000000000) FROM t LIMIT 2) s;
