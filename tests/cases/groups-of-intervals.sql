-- Intervals are equal if they are equally long. Which of the equal ones stands for a group is open, so the lengths are compared.
CREATE TABLE t (id int, i interval);
INSERT INTO t VALUES (1, '1 day'), (2, '24 hours'), (3, '36 hours'), (4, NULL), (5, '1 mon'), (6, '30 days');
SELECT extract(epoch FROM i)::int, count(*), count(DISTINCT id) FROM t GROUP BY i ORDER BY i;
SELECT i, sum(id), (SELECT count(*) FROM t u WHERE u.i = t.i) FROM t GROUP BY i HAVING i > '25 hours' AND count(*) = 1;
SELECT i * 2, count(*) FROM t WHERE id IN (3, 4) GROUP BY 1 ORDER BY 1;
SELECT extract(epoch FROM i)::int, grouping(i), count(*) FROM t GROUP BY ROLLUP (i) ORDER BY 2, 1;
SELECT count(*) FROM t GROUP BY ARRAY[i] ORDER BY 1;
SELECT count(*) FROM (SELECT i FROM t GROUP BY i) s;
SELECT count(*) FROM (SELECT DISTINCT i, id / 10 FROM t) s;
SELECT DISTINCT i FROM t WHERE id IN (3, 4, 5) ORDER BY i;
SELECT DISTINCT ON (i) id, i FROM t ORDER BY i, id DESC;
SELECT count(*) FROM (SELECT i FROM t UNION SELECT interval '1 day 12 hours') s;
SELECT extract(epoch FROM i)::int FROM (SELECT i FROM t INTERSECT SELECT interval '1 day 12 hours') s;
SELECT i FROM t EXCEPT VALUES (interval '720 hours'), (interval '1440 min'), (NULL);
SELECT id FROM t WHERE i IN (SELECT interval '720 hours') ORDER BY id;
SELECT id, i NOT IN (SELECT u.i FROM t u WHERE u.id = 1) FROM t ORDER BY id;
