-- Adding months does not preserve the order of timestamps at the end of a month, but the edges of a frame never move back.
CREATE TABLE t (id int, at timestamp);
INSERT INTO t VALUES (1, '2024-01-29 12:00'), (2, '2024-01-30 01:00'), (3, '2024-01-31 00:00'), (4, '2024-02-29 06:00'),
    (5, '2024-03-29 12:00'), (6, '2024-03-30 01:00'), (7, NULL);
SELECT id, sum(id) OVER w, first_value(id) OVER w FROM t WINDOW w AS (ORDER BY at RANGE '1 month' PRECEDING) ORDER BY id;
SELECT id, count(*) OVER w, last_value(id) OVER w FROM t
    WINDOW w AS (ORDER BY at NULLS FIRST RANGE BETWEEN CURRENT ROW AND '1 month' FOLLOWING) ORDER BY id;
SELECT id, array_agg(id) OVER (ORDER BY at DESC RANGE BETWEEN '1 month' PRECEDING AND '1 month' FOLLOWING) FROM t ORDER BY id;
SELECT id, array_agg(id) OVER (ORDER BY at RANGE BETWEEN '1 month' FOLLOWING AND UNBOUNDED FOLLOWING) FROM t ORDER BY id;
SELECT id, array_agg(id) OVER (ORDER BY at RANGE BETWEEN '2 months' PRECEDING AND '1 month' PRECEDING) FROM t ORDER BY id;
