-- Long values are fetched after a limit, and an offset is skipped in the index. Neither may change a page.
CREATE TABLE kinds AS SELECT g AS id, 'kind ' || g AS label FROM generate_series(0, 8) g;
CREATE TABLE docs (id int PRIMARY KEY, at int, kind int, name text, body text, v vector(100), score float8);
INSERT INTO docs SELECT g, nullif(g * 7919 % 1003 / 7, 5), g % 10, repeat('x', g % 3 * 400) || md5((g / 4)::text),
    CASE WHEN g % 17 > 0 THEN repeat(md5(g::text), 12) END, CASE WHEN g % 11 > 0 THEN array_fill(g, ARRAY[100])::vector END,
    CASE WHEN g % 2 = 0 THEN '-0'::float8 ELSE g % 7 END FROM generate_series(1, 3000) g;
CREATE INDEX ON docs (at);
CREATE INDEX ON docs (name);
CREATE INDEX ON docs (score);
CREATE INDEX ON docs (kind, at);
CREATE TABLE tags AS SELECT g / 2 * 3 AS doc, g % 5 AS tag FROM generate_series(1, 2400) g;
VACUUM docs;
DELETE FROM docs WHERE id % 13 = 0;
UPDATE docs SET at = at + 1 WHERE id % 19 = 0;
INSERT INTO docs SELECT g, g % 100, g % 10, 'a' || g, repeat('new', 100), array_fill(g, ARRAY[100])::vector, g FROM generate_series(3001, 3100) g;
CREATE FUNCTION brief(body text, v vector) RETURNS text LANGUAGE sql AS $$ SELECT concat(left(body, 6), '/', (v::real[])[100]) $$;
SELECT id, brief(body, v) FROM docs ORDER BY id LIMIT 3 OFFSET 2000;
SELECT id, brief(body, v) FROM docs ORDER BY id DESC LIMIT 3 OFFSET 99;
SELECT id, at FROM docs ORDER BY at, id LIMIT 3 OFFSET 2000;
SELECT id, at FROM docs ORDER BY at DESC, id LIMIT 3 OFFSET 2000;
SELECT id, at FROM docs ORDER BY at NULLS FIRST, id LIMIT 3 OFFSET 18;
SELECT id, right(name, 4) FROM docs ORDER BY name COLLATE "C", id LIMIT 3 OFFSET 2000;
SELECT id FROM docs ORDER BY score, id LIMIT 3 OFFSET 1000;
SELECT id + 1 FROM docs WHERE kind = 3 ORDER BY at, id DESC LIMIT 3 OFFSET 200;
SELECT id, brief(body, v) FROM docs WHERE kind <> 3 AND v IS NOT NULL ORDER BY id LIMIT 3 OFFSET 2000;
SELECT id FROM docs ORDER BY id LIMIT 30 OFFSET 2868;
SELECT id, brief(body, v) FROM docs ORDER BY id LIMIT 30 OFFSET 50000;
SELECT * FROM (SELECT id FROM docs ORDER BY id LIMIT 1003) s ORDER BY id DESC LIMIT 3 OFFSET 1000;
SELECT * FROM (SELECT id FROM docs ORDER BY id LIMIT 100 OFFSET 50) s ORDER BY id DESC LIMIT 3 OFFSET 97;
SELECT id, (SELECT b.at FROM docs b WHERE b.kind = a.kind ORDER BY at, id LIMIT 1 OFFSET 20) FROM docs a WHERE id < 4 ORDER BY id;
-- Joins, with padded rows and with the same table on both sides.
SELECT d.id, brief(body, v), label FROM docs d JOIN kinds k ON k.id = d.kind ORDER BY d.id LIMIT 3 OFFSET 1000;
SELECT doc, tag, brief(body, v) FROM tags LEFT JOIN docs ON id = doc ORDER BY doc, tag LIMIT 6 OFFSET 22;
SELECT doc, tag, brief(body, v) FROM tags LEFT JOIN docs ON id = doc ORDER BY doc DESC, tag LIMIT 2;
SELECT id, doc, brief(body, v) FROM tags FULL JOIN docs ON id = doc ORDER BY coalesce(id, doc), tag LIMIT 5 OFFSET 49;
SELECT a.id, brief(a.body, b.v), brief(b.body, a.v) FROM docs a JOIN docs b ON b.id = a.id + 1 ORDER BY a.kind, a.id LIMIT 3;
SELECT id, brief(body, v) FROM docs WHERE NOT EXISTS (SELECT FROM tags WHERE doc = id) ORDER BY id % 100, id LIMIT 3;
SELECT a.id, brief(a.body, a.v) FROM docs a JOIN docs b ON a.body = b.body AND b.id = 3001 ORDER BY a.id LIMIT 3;
-- Groups may stand on a row's id only if they have the row's key.
SELECT id, brief(body, v), count(tag) FROM docs LEFT JOIN tags ON doc = id GROUP BY id ORDER BY 3 DESC, id LIMIT 3;
SELECT id, brief(body, v) FROM (SELECT DISTINCT docs.* FROM docs JOIN tags ON doc = id ORDER BY id LIMIT 3) s ORDER BY id;
SELECT kind, left(body, 6), count(*) FROM docs GROUP BY kind, body ORDER BY 3 DESC, 1, 2 LIMIT 3;
SELECT a.id, left(b.body, 6), count(*) FROM docs a JOIN docs b ON b.id > 3000 AND a.id < 3 GROUP BY a.id, b.body ORDER BY 3 DESC, 1 LIMIT 2;
SELECT id, brief(body, v), rank() OVER (PARTITION BY kind ORDER BY at) FROM docs ORDER BY id LIMIT 3;
SELECT id, left(body, 6), left(lag(body) OVER (ORDER BY at, id), 6) FROM docs ORDER BY id LIMIT 3;
SELECT id, brief(body, v) FROM docs JOIN tags ON doc = id GROUP BY id HAVING count(*) = 2 AND sum(tag) * id < 60 ORDER BY body, id;
SELECT count(*), sum(n), count(v), max(left(body, 6)) FROM (SELECT docs.*, count(tag) AS n FROM tags LEFT JOIN docs ON doc = id GROUP BY id, at, kind, name, body, v, score) s;
SELECT count(*) FROM (SELECT docs.*, count(tag) FROM docs LEFT JOIN tags ON doc = id GROUP BY id) s;
SELECT count(*) FROM (SELECT DISTINCT kind, body FROM docs) s;
SELECT count(*) FROM (SELECT id, body FROM docs GROUP BY id HAVING body > 'c') s;
-- A bound on a distance that many rows meet, that few meet, and that none meets.
SELECT EXISTS (SELECT FROM docs WHERE v <-> array_fill(5, ARRAY[100])::vector < r) FROM (VALUES (-1), (1), (1000)) v (r);
SELECT count(*), max(id) < 200 FROM (SELECT id FROM docs WHERE v <-> array_fill(5, ARRAY[100])::vector < 1000 LIMIT 5) s;
SELECT id FROM docs WHERE v <-> array_fill(2500, ARRAY[100])::vector < 1 LIMIT 5;
-- The operators above the limit see values.
SELECT id, left(body, 6) FROM (SELECT * FROM docs JOIN tags ON doc = id ORDER BY id, tag LIMIT 8) s WHERE body > '3' ORDER BY body, id;
SELECT left(one, 6), left(two, 6) FROM (SELECT body AS one, body AS two FROM docs ORDER BY id LIMIT 2 OFFSET 500) s;
PREPARE page(int) AS SELECT d.id, brief(body, v) FROM docs d JOIN kinds k ON k.id = d.kind WHERE at > $1 ORDER BY d.id LIMIT 2 OFFSET 100;
EXECUTE page(10);
EXECUTE page(50);
BEGIN;
UPDATE docs SET body = repeat('changed', 50) WHERE id BETWEEN 100 AND 400;
DELETE FROM docs WHERE id < 10;
EXECUTE page(50);
SELECT id, brief(body, v) FROM docs ORDER BY id LIMIT 2 OFFSET 200;
SELECT id, brief(body, v) FROM docs ORDER BY id LIMIT 2 OFFSET 200 FOR UPDATE;
ROLLBACK;
EXECUTE page(50);
-- The names that plans make up do not clash with those of the user.
CREATE TABLE pages AS SELECT g AS id, repeat(md5(g::text), 12) AS body, 'today'::text AS "fetched body" FROM generate_series(1, 1500) g;
SELECT * FROM pages ORDER BY id LIMIT 1 OFFSET 100;
SELECT 'x'::text AS __common_expr_1, 1;
