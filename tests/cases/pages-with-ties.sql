-- A page of a join takes the first rows of a sorted table. Rows with equal keys must be taken together if further keys of another table
-- or an aggregate follow.
CREATE TABLE conv (id int PRIMARY KEY, updated int, score float8, state int);
INSERT INTO conv SELECT n, nullif(n * 7919 % 97, 5), CASE n % 40 WHEN 0 THEN '-0' WHEN 1 THEN '0' ELSE n % 61 + 1 END::float8, n % 2 FROM generate_series(1, 1500) n;
CREATE INDEX ON conv (updated);
CREATE INDEX ON conv (score);
CREATE INDEX ON conv (state);
CREATE TABLE msg (id int PRIMARY KEY, conv int, at int);
INSERT INTO msg SELECT n, n * 31 % 1700, n * 104729 % 9973 FROM generate_series(1, 9000) n;
CREATE INDEX ON msg (conv, at);
VACUUM ANALYZE conv, msg;
INSERT INTO conv VALUES (1501, 0, 0, 0), (1502, 96, 1, 1), (1503, NULL, NULL, NULL);
DELETE FROM conv WHERE id % 50 = 0;

PREPARE page (int) AS SELECT string_agg(c || ':' || m, ' ') FROM
    (SELECT c.id c, m.id m FROM conv c JOIN msg m ON m.conv = c.id WHERE m.at >= $1 ORDER BY c.updated, m.at DESC, m.id LIMIT 12) p;
EXECUTE page(0);
EXECUTE page(9000);
EXECUTE page(9900);
EXECUTE page(9970);
EXECUTE page(0);
SELECT c.updated, m.id FROM conv c JOIN msg m ON m.conv = c.id ORDER BY c.updated DESC, m.id LIMIT 4 OFFSET 75;
SELECT c.score = 0, m.id FROM conv c JOIN msg m ON m.conv = c.id ORDER BY c.score, m.id DESC LIMIT 5;
-- One key value has half of the rows.
SELECT c.state, m.id FROM conv c JOIN msg m ON m.conv = c.id ORDER BY c.state, m.id DESC LIMIT 3;
SELECT c.id, m.id FROM conv c LEFT JOIN msg m ON m.conv = c.id WHERE coalesce(m.at, 0) % 3 = 0 ORDER BY c.updated, m.id, c.id LIMIT 4;

PREPARE latest (int) AS SELECT string_agg(conv || ':' || id, ' ') FROM
    (SELECT DISTINCT ON (m.conv) m.conv, m.id FROM msg m JOIN conv c ON c.id = m.conv WHERE c.state >= $1 ORDER BY m.conv, m.at DESC LIMIT 10) p;
EXECUTE latest(0);
EXECUTE latest(1);
EXECUTE latest(2);
SELECT c.updated, count(*), sum(m.at) FROM conv c JOIN msg m ON m.conv = c.id GROUP BY 1 ORDER BY 1 LIMIT 3;
SELECT m.conv, c.state, count(*) FROM msg m JOIN conv c ON c.id = m.conv GROUP BY 1, 2 HAVING count(*) > 5 ORDER BY 1 DESC LIMIT 3;
SELECT c.updated, m.at % 2, count(*) FROM conv c JOIN msg m ON m.conv = c.id GROUP BY 1, 2 ORDER BY 1, 3 DESC, 2 LIMIT 3;

-- Long lists confine the tables of a join, and make an outer join an inner one unless they are empty.
SELECT count(*) FROM conv a JOIN conv b ON a.id < b.id
WHERE a.id = ANY ('{1,3,5,7,9,11,13,15,17,19,21,23,25,27,29,31,33,35,37,39,41,43}') AND b.id <> ALL ('{2,4,6,8,10,12,14,16,18,20,22,24,26,28,30,32,34,36,38,40,42,44}');
SELECT count(*) FROM msg m LEFT JOIN conv c ON c.id = m.conv WHERE c.id <> ALL ('{2,4,6,8,10,12,14,16,18,20,22,24,26,28,30,32,34,36,38,40,42,44}');
SELECT count(*) FROM msg m LEFT JOIN conv c ON c.id = m.conv WHERE c.id + 0 <> ALL ('{}'::int[]);

-- A filter under a limit is tested on slices of the rows.
SELECT count(*), count(DISTINCT id) FROM (SELECT id FROM msg WHERE at::text LIKE '%7' LIMIT 100) s;
SELECT count(*), sum(id) FROM (SELECT id FROM msg WHERE at::text LIKE '%777' LIMIT 20) s;
SELECT count(*), sum(id) FROM (SELECT id FROM msg WHERE id::text IN ('32', '33', '256', '257', '2048', '2049') LIMIT 10) s;
SELECT count(*), sum(id) FROM (SELECT id FROM conv WHERE state = 1 AND id::text LIKE '%99' LIMIT 16) s;

-- The two zeros of a float are equal, so the next key orders their rows.
CREATE TABLE zeros (id int PRIMARY KEY, f float8, k int);
INSERT INTO zeros SELECT n, CASE WHEN n <= 20 THEN '-0' WHEN n = 21 THEN '0' ELSE n::float8 END, 5000 - n FROM generate_series(1, 4000) n;
CREATE INDEX ON zeros (f);
VACUUM ANALYZE zeros;
SELECT z.id FROM zeros z JOIN msg m ON m.id = z.id ORDER BY f, k, m.at LIMIT 3;
SELECT k, count(*) FROM zeros z JOIN msg m ON m.id = z.id GROUP BY f, k ORDER BY f, k LIMIT 3;
