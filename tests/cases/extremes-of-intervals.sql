-- min and max of intervals compare lengths, in which a month has 30 days and a day has 24 hours.
CREATE TABLE spans (id int PRIMARY KEY, g int, span interval);
CREATE INDEX ON spans (span);
INSERT INTO spans VALUES (1, 1, '1 month'), (2, 1, '31 days'), (3, 1, '700 hours'), (4, 2, '-1 day'), (5, 2, '-25 hours'), (6, 3, NULL);
SELECT min(span), max(span), max(DISTINCT span), min(span ORDER BY id) FROM spans;
SELECT max(span) FROM spans;
SELECT g, min(span), max(span), max(span) FILTER (WHERE id <> 2), count(DISTINCT id) FROM spans GROUP BY ROLLUP (g) ORDER BY g;
SELECT g, max(span) FROM spans GROUP BY g ORDER BY max(span) DESC NULLS LAST LIMIT 1;
SELECT n, (SELECT max(span) FROM spans WHERE g = n) FROM generate_series(1, 4) n ORDER BY n;
SELECT id, min(span) OVER (ORDER BY id ROWS 1 PRECEDING) FROM spans ORDER BY id;
SELECT max(span) IS NULL, pg_typeof(max(span::interval second(0))) FROM spans WHERE false;
SELECT count(*), max(longest), min(longest) FROM (
    SELECT max(CASE WHEN n < 20000 THEN interval '1 day 1 second' ELSE n * interval '3 seconds' END) AS longest
    FROM generate_series(0, 39999) n GROUP BY n % 20000
) groups;
