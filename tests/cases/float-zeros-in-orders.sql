-- The two zeros of a float are equal, so later keys order their rows.
CREATE TABLE f (id int PRIMARY KEY, g int, x float8, r real);
INSERT INTO f VALUES (1, 1, 0, 0), (2, 1, '-0', '-0'), (3, 1, 0, 0), (4, 2, '-0', '-0'), (5, 2, 1, 1), (6, 2, -1, -1), (7, 2, NULL, NULL);
SELECT id FROM f ORDER BY x, id;
SELECT id FROM f ORDER BY r DESC, id DESC;
SELECT id FROM f ORDER BY x, id LIMIT 3;
SELECT id FROM f ORDER BY -x, id LIMIT 2 OFFSET 2;
SELECT id FROM (SELECT id FROM f WHERE x >= 0 ORDER BY x FETCH FIRST 1 ROW WITH TIES) s ORDER BY id;
SELECT DISTINCT ON (x) id, x FROM f ORDER BY x, id;
SELECT DISTINCT ON (g) id FROM f ORDER BY g, x, id;
SELECT array_agg(id ORDER BY x, id), string_agg(id::text, '' ORDER BY r, id DESC) FROM f;
SELECT id, x FROM f WHERE id < 3 UNION ALL SELECT id, x FROM f WHERE id IN (3, 4) ORDER BY x, id;
SELECT o.id, (SELECT id FROM f WHERE g = o.g ORDER BY x, id LIMIT 1) FROM f o ORDER BY 1;

-- Pages agree with and without an index, in memory and in segments.
CREATE TABLE many AS SELECT i AS id, round((i % 7 - 3)::float8 / 10) + (i / 15000)::float8 * sign(i % 7 - 3) AS x FROM generate_series(1, 20000) i;
SELECT id FROM many WHERE x >= 0 ORDER BY x, id LIMIT 8;
VACUUM ANALYZE many;
SELECT id FROM many WHERE x >= 0 ORDER BY x, id LIMIT 8 OFFSET 8;
SELECT md5(string_agg(id::text, ',')) FROM (SELECT id FROM many ORDER BY x, id) s;
CREATE INDEX ON many (x, id);
SELECT id FROM many WHERE x >= 0 ORDER BY x, id LIMIT 8 OFFSET 8;
SELECT id FROM many WHERE x <= 0 ORDER BY x DESC, id DESC LIMIT 8;
SELECT DISTINCT ON (x) id FROM many ORDER BY x, id;
SELECT o.id, s.id FROM f o, LATERAL (SELECT id FROM f WHERE g <= o.g ORDER BY x, id LIMIT 2) s WHERE o.id IN (1, 4) ORDER BY 1, 2;
SELECT count(*) FROM (VALUES (0::float8), (0) EXCEPT ALL VALUES (0::float8), ('-0')) s;
SELECT count(*) FROM (SELECT r FROM f INTERSECT ALL SELECT -r FROM f) s;

-- Windows keep the sort keys that they know.
SELECT id, rank() OVER w, lag(id) OVER w FROM f WINDOW w AS (PARTITION BY x ORDER BY id) ORDER BY x, id;
SELECT id, sum(g) OVER w, count(*) OVER w FROM f WINDOW w AS (PARTITION BY x, g) ORDER BY id;
SELECT id, sum(g) OVER (PARTITION BY x), rank() OVER (ORDER BY x, id), row_number() OVER (PARTITION BY x ORDER BY x, id) FROM f ORDER BY id;
SELECT id, count(*) OVER (PARTITION BY g) FROM f ORDER BY g, x, id;
SELECT sum(id) FROM (SELECT * FROM f WHERE x = 0 ORDER BY x, id LIMIT 1) s GROUP BY x;
SELECT DISTINCT ON (x) id FROM (SELECT * FROM f WHERE x = 0 ORDER BY x, id LIMIT 1 OFFSET 1) s;
SELECT id, rank() OVER (PARTITION BY x) FROM (SELECT * FROM f WHERE x = 0 ORDER BY x, id LIMIT 1) s;
SELECT array_agg(id ORDER BY x, id), array_agg(g ORDER BY x, id) FROM f;
