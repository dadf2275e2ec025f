-- Vectors as the keys of groups, and windows in the order of a search.
CREATE TABLE t (id int PRIMARY KEY, v vector(2), h halfvec(2), w vector);
INSERT INTO t SELECT g, ARRAY[g % 3, g % 2], ARRAY[g % 2, 1], CASE WHEN g % 2 = 0 THEN '[1]'::vector ELSE '[1,0]' END
FROM generate_series(1, 12) g;
INSERT INTO t VALUES (13, NULL, NULL, NULL), (14, NULL, NULL, NULL), (15, '[-0,1]', '[1,1]', '[1]');
SELECT min(id), count(*) FROM t GROUP BY v ORDER BY 1;
SELECT h, w, count(*), sum(id) FILTER (WHERE id > 4) FROM t GROUP BY h, w ORDER BY h, w;
SELECT id % 2, v FROM t WHERE id < 15 GROUP BY v, 1 HAVING count(DISTINCT id) > 1 ORDER BY 1, 2;
SELECT DISTINCT w FROM t ORDER BY 1;
SELECT h FROM t UNION SELECT '[2,2]' ORDER BY 1;
SELECT v::halfvec + v::halfvec, count(*) FROM t WHERE id < 7 GROUP BY 1 ORDER BY 1;
SELECT id, row_number() OVER (PARTITION BY v ORDER BY id) FROM t ORDER BY id;
SELECT '[65519,-65519]'::vector::halfvec, '[1e-8,0.1]'::vector::halfvec::vector;
SELECT '[1,65520]'::vector::halfvec;

CREATE TABLE points (id int PRIMARY KEY, v vector(2));
INSERT INTO points SELECT g, ARRAY[g, 0] FROM generate_series(1, 200) g;
CREATE INDEX ON points USING hnsw (v vector_l2_ops);
SELECT id, lag(id * 10, 2, -1) OVER w, first_value(id) OVER w, nth_value(id, 2) OVER w
FROM points WINDOW w AS (ORDER BY v <-> '[50.25,0]') ORDER BY v <-> '[50.25,0]' LIMIT 4;
SELECT id, lag(id, -1) OVER w FROM points WINDOW w AS (ORDER BY v <-> '[50.25,0]') ORDER BY v <-> '[50.25,0]' LIMIT 3;
SELECT id, last_value(id) OVER (ORDER BY v <-> '[50.25,0]' ROWS BETWEEN CURRENT ROW AND 2 FOLLOWING)
FROM points ORDER BY v <-> '[50.25,0]' LIMIT 3;
