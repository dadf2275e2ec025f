-- MATERIALIZED and OFFSET 0 keep a condition away from the rows that the subquery rejects.
CREATE TABLE model (id int PRIMARY KEY, name text);
CREATE TABLE embedding (id int PRIMARY KEY, model int, v vector, label text);
INSERT INTO model VALUES (1, 'small'), (2, 'large');
INSERT INTO embedding VALUES (1, 1, '[1,2]', '5'), (2, 2, '[1,2,3]', 'x'), (3, 1, '[2,1]', '0');
WITH own AS MATERIALIZED (SELECT e.id, v FROM embedding e JOIN model m ON m.id = e.model WHERE name = 'small')
SELECT id FROM own WHERE v <=> '[1,2]' < 0.5 ORDER BY v <=> '[1,2]' LIMIT 5;
WITH own AS MATERIALIZED (SELECT id, label FROM embedding WHERE model IN (SELECT id FROM model WHERE name = 'small') ORDER BY id DESC)
SELECT array_agg(id) FROM own WHERE label::int >= 0;
SELECT id FROM (SELECT e.id, label FROM embedding e JOIN model m ON m.id = e.model WHERE name = 'small' OFFSET 0) own WHERE label::int > 1;
WITH own AS MATERIALIZED (SELECT e.id, label FROM embedding e JOIN model m ON m.id = e.model WHERE name = 'small')
UPDATE embedding SET label = '6' FROM own WHERE own.id = embedding.id AND own.label::int > 1 RETURNING embedding.id;
-- Each call of a function has rows of its own, and so has each execution.
CREATE FUNCTION of_model(m int) RETURNS SETOF int LANGUAGE sql STABLE
    AS 'WITH own AS MATERIALIZED (SELECT id FROM embedding WHERE model = m) SELECT id FROM own';
SELECT * FROM of_model(1) a, of_model(2) b ORDER BY 1;
SELECT id, (SELECT sum(own) FROM of_model(model.id) own) FROM model ORDER BY 1;
PREPARE counted AS WITH own AS MATERIALIZED (SELECT id FROM embedding WHERE model = $1) SELECT count(*) FROM own a, own b;
EXECUTE counted(1);
EXECUTE counted(2);
EXECUTE counted(1);
-- The part of a correlated subquery that reads no outer row is computed once for each execution.
CREATE TABLE point (id int PRIMARY KEY, cluster int, v vector(2));
INSERT INTO point SELECT g, g % 4, ARRAY[g % 4 * 10 + g % 3, g % 5] FROM generate_series(1, 400) g;
CREATE INDEX ON point (cluster);
CREATE VIEW centroid AS SELECT cluster, avg(v) AS v FROM point GROUP BY cluster;
PREPARE assigned AS SELECT count(*) FROM point p WHERE cluster = (SELECT cluster FROM centroid WHERE cluster <> $1 ORDER BY v <-> p.v LIMIT 1);
EXECUTE assigned(9);
EXECUTE assigned(1);
DELETE FROM point WHERE id <= 40;
EXECUTE assigned(1);
EXECUTE assigned(9);
SELECT sum((SELECT count(*) FROM point WHERE id BETWEEN p.id AND p.id + 3 AND id > (SELECT avg(id) FROM point))) FROM point p;
SELECT sum((SELECT sum((SELECT count(*) FROM (SELECT DISTINCT id % 7 AS rest FROM point WHERE cluster = m.id) s WHERE rest < p.id % 9))
    FROM point p WHERE p.id < 50 + m.id)) FROM model m;
-- A search takes its query from a joined row, beside further joins.
CREATE TABLE seen (id int PRIMARY KEY);
INSERT INTO seen SELECT g FROM generate_series(1, 400, 2) g;
SELECT b.id FROM point a, point b WHERE a.id = 77 AND NOT EXISTS (SELECT FROM seen WHERE seen.id = b.id) ORDER BY b.v <-> a.v, b.id LIMIT 3;
SELECT b.id, a.id, name FROM point a, point b LEFT JOIN seen ON seen.id = b.id, model
WHERE a.id = 77 AND seen.id IS NULL AND model.id = b.cluster ORDER BY b.v <-> a.v, b.id LIMIT 3;
SELECT b.id FROM point a, point b WHERE a.id = 7 AND b.id NOT IN (SELECT id FROM seen) ORDER BY b.v <-> a.v, b.id LIMIT 3;
SELECT b.id FROM point a, point b WHERE a.id = 77 AND b.id NOT IN (SELECT id FROM seen UNION SELECT NULL) ORDER BY b.v <-> a.v, b.id LIMIT 3;
-- A locking subquery and a WITH query each have their own rows.
CREATE TABLE jobs AS SELECT generate_series(1, 5) id;
WITH a AS MATERIALIZED (SELECT id + 100 id FROM jobs), b AS MATERIALIZED (SELECT id + 200 id FROM jobs)
SELECT id FROM (SELECT id FROM jobs ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED) locked
UNION ALL SELECT min(id) FROM a UNION ALL SELECT min(id) FROM b ORDER BY 1;
-- Readers use different columns of one query, and an unread column still raises its error.
WITH a AS MATERIALIZED (SELECT * FROM embedding) SELECT x.label, y.id FROM a x JOIN a y ON x.id = y.model ORDER BY 2;
WITH a AS MATERIALIZED (SELECT * FROM embedding), b AS MATERIALIZED (SELECT * FROM a WHERE model = 1 UNION ALL SELECT * FROM a)
SELECT count(*), (SELECT max(label) FROM a) FROM b;
WITH a AS MATERIALIZED (SELECT * FROM embedding)
SELECT id, (SELECT label FROM a WHERE a.id > x.id ORDER BY a.id LIMIT 1) FROM a x ORDER BY 1;
WITH a AS MATERIALIZED (SELECT *, 1 / (id - 2) AS ratio FROM embedding) SELECT count(id) FROM a;
