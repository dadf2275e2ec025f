-- Distances between the vectors of joined rows, which pass through the join as views.
CREATE TABLE doc (id int PRIMARY KEY, kind int, v vector(16), h halfvec(16), any_size vector);
INSERT INTO doc
SELECT g, g % 4, v, v, v
FROM (SELECT g, CASE WHEN g % 17 <> 0 THEN (SELECT array_agg((g * i + g / 3 * i * i) % 11 ORDER BY i) FROM generate_series(1, 16) i)::vector END AS v
      FROM generate_series(1, 60) g) s;
CREATE TABLE other (id int, v vector(17), short vector);
INSERT INTO other VALUES (1, array_fill(1, ARRAY[17])::vector, '[1,2]'), (2, NULL, '[3,4]'), (3, NULL, NULL);
SELECT count(*), sum(a.id * b.id) FROM doc a JOIN doc b ON a.id < b.id AND a.v <-> b.v < 14;
SELECT count(*), sum(a.id * b.id) FROM doc a JOIN doc b ON a.kind = b.kind AND a.h <-> b.h < 14;
SELECT count(*), count(b.id) FROM doc a LEFT JOIN doc b ON a.id < b.id AND a.any_size <+> b.v < 30;
SELECT count(a.id), count(b.id), sum(a.v <+> b.v) FROM doc a FULL JOIN doc b ON a.id = b.id + 7;
SELECT a.id, b.id FROM doc a, doc b WHERE a.id < b.id ORDER BY a.v <#> b.v, 1, 2 LIMIT 4;
SELECT a.id, b.v FROM doc a, doc b WHERE a.id < b.id AND a.v <+> b.v > 0 ORDER BY b.v <+> a.v, a.id, b.id LIMIT 2;
SELECT a.kind, max(a.v <+> b.v), count(*) FILTER (WHERE a.v <=> b.v < 0.2) FROM doc a JOIN doc b USING (kind) GROUP BY 1 ORDER BY 1;
SELECT a.v <+> b.v, count(*) FROM doc a JOIN doc b ON a.id = b.id + 1 GROUP BY 1 ORDER BY 1 LIMIT 3;
SELECT a.v <+> b.v, count(*) FROM doc a JOIN doc b ON a.id = b.id + 1 AND b.id < 3 GROUP BY ROLLUP (1) ORDER BY 1;
SELECT sum(id * nearest) FROM (SELECT DISTINCT ON (a.id) a.id, b.id AS nearest FROM doc a, doc b WHERE b.id % 9 = 0 ORDER BY a.id, a.v <+> b.v, b.id) s;
SELECT sum(id * place) FROM (SELECT b.id, rank() OVER (PARTITION BY a.id ORDER BY a.v <+> b.v) AS place FROM doc a, doc b) s WHERE place < 3;
SELECT count(*) FROM doc a WHERE NOT EXISTS (SELECT FROM doc b WHERE b.id < a.id AND a.v <+> b.v < 40);
SELECT sum((SELECT min(a.v <+> b.v) FROM doc b WHERE b.id > a.id)) FROM doc a;
-- The vectors come through further joins, views and subqueries.
CREATE VIEW pairs AS SELECT a.id, a.v AS first, b.v AS second FROM doc a JOIN doc b ON a.kind = b.kind;
SELECT sum(p.first <+> c.v), sum(p.second <+> p.first) FROM pairs p JOIN doc c ON c.id = p.id + 1;
WITH q AS (SELECT v FROM doc WHERE id < 4) SELECT sum(x.v <+> y.v) FROM q x, q y, doc d WHERE d.v <+> x.v < 50;
PREPARE near(float8) AS SELECT count(*) FROM doc a JOIN doc b ON a.v <+> b.v < $1;
EXECUTE near(30);
EXECUTE near(50);
VACUUM doc;
EXECUTE near(30);
DELETE FROM doc a USING doc b WHERE a.id > b.id AND a.v <+> b.v < 30;
SELECT count(*), sum(id) FROM doc;
-- Vectors of different sizes, and those that are short enough to lie in their views.
SELECT sum(a.short <+> b.short), count(a.short <+> b.short) FROM other a, other b;
SELECT max(doc.v <-> other.v) FROM doc, other;
SELECT max(doc.v <-> other.short) FROM doc, other;
SELECT max(doc.v <-> other.v) FROM doc, other WHERE other.id > 1;
-- EXISTS as a value.
SELECT count(*), count(*) FILTER (WHERE EXISTS (SELECT FROM doc b WHERE a.id <> b.id AND a.v <+> b.v < 40) OR EXISTS (SELECT FROM doc b WHERE a.v <+> b.v > 90))
FROM doc a JOIN other USING (id);
SELECT sum(mark), count(*) FILTER (WHERE EXISTS (SELECT FROM doc b WHERE x.v <+> b.v > 80)) FROM (SELECT v, kind AS mark FROM doc) x;
