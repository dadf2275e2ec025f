-- Joins whose rows have the results of collecting aggregates, which are short in some groups and long in others.
CREATE TABLE t AS SELECT i AS id, CASE WHEN i <= 600 THEN 0 ELSE i % 50 END AS g, md5(i::text) AS word FROM generate_series(1, 1500) i;
CREATE INDEX ON t (g);
CREATE VIEW groups AS SELECT g, string_agg(word, '' ORDER BY id) AS words, array_agg(id ORDER BY id) AS ids FROM t WHERE g <> 7 GROUP BY g;
SELECT count(*), sum(length(words)), sum(ids[id % 20]) FROM t JOIN groups USING (g);
SELECT count(*), count(words), sum(ids[1]) FROM t LEFT JOIN groups USING (g) WHERE coalesce(length(words), 0) + id > 900;
SELECT count(*), count(id), sum(length(words)) FROM (SELECT * FROM t WHERE g < 9) s FULL JOIN groups USING (g);
SELECT count(*), sum(length(words)) FROM t JOIN groups ON groups.g < t.g - 46 WHERE id % 7 = 0;
SELECT count(*), sum(length(words)) FROM t LEFT JOIN groups ON id = ANY (ids) WHERE id % 9 = 0;
SELECT sum(length(a.words) + length(b.words)) FROM t JOIN groups a USING (g) JOIN groups b ON b.g = id % 3;
SELECT id, left(words, 4), cardinality(ids) FROM t JOIN groups USING (g) ORDER BY id DESC LIMIT 3;
SELECT id, left(words, 4) FROM t JOIN groups USING (g) WHERE id IN (1, 607, 608) ORDER BY id;
SELECT count(*) FROM t WHERE EXISTS (SELECT FROM groups WHERE groups.g = t.g AND ids[2] < id);
SELECT count(*) FROM t JOIN (SELECT * FROM groups WHERE g < 0) s USING (g);
WITH a AS (SELECT array_agg(word ORDER BY id) AS words FROM t) SELECT count(*) FILTER (WHERE words[id] = word), count(words[id * 2]) FROM t, a;
SELECT sum(cardinality(array_remove((SELECT ids FROM groups WHERE g = 0), id))), sum(length(regexp_replace(word, '[a-c]', word, 'g'))) FROM t;
