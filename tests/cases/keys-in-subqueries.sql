-- The keys of a join leave the values and the volatile calls of a subquery as they are.
SELECT DISTINCT ON (x) x, i FROM (VALUES ('-0'::float8, 1)) v(x, i);
SELECT DISTINCT ON (x) x, i FROM (VALUES (1.0, 2), (1.00, 1), (NULL, 3)) v(x, i) ORDER BY x, i;

CREATE TABLE many AS SELECT g AS id, g / 2 AS k FROM generate_series(1, 4000) g;
CREATE INDEX ON many (k);
CREATE TABLE few AS SELECT g AS k FROM generate_series(1, 3) g;
VACUUM ANALYZE many;
CREATE SEQUENCE calls;
SELECT count(total) FROM few LEFT JOIN (SELECT k, sum(nextval('calls')) OVER (PARTITION BY k) AS total FROM many) v USING (k);
SELECT currval('calls');
SELECT count(n) FROM few LEFT JOIN (SELECT k, nextval('calls') AS n FROM many) v USING (k);
SELECT currval('calls');

-- Blanks at the end do not divide a partition.
SELECT count(*) OVER (PARTITION BY x) FROM (VALUES ('a'::bpchar), ('a ')) v(x);

-- A subquery for each row, whose own rows look up groups.
SELECT m.id, (SELECT jsonb_agg(c ORDER BY id) FROM (
    SELECT id, (SELECT count(*) FROM many WHERE k = child.id) AS children FROM many child WHERE child.k = m.id) c)
FROM many m WHERE id IN (1, 999, 1000, 2000, 2001) ORDER BY 1;
SELECT md5(string_agg(s::text, '' ORDER BY id)) FROM (
    SELECT id, (SELECT jsonb_agg(c ORDER BY id) FROM (
        SELECT child.id, g.total, g.last FROM many child LEFT JOIN (
            SELECT k, sum(id) AS total, (array_agg(id ORDER BY id DESC))[1] AS last FROM many WHERE id % 5 > 0 GROUP BY k HAVING count(*) > 1) g
        ON g.k = nullif(child.id, 7)::bigint WHERE child.k = m.id) c)
    FROM many m WHERE id <= 1200) s;
SELECT md5(string_agg(s::text, '' ORDER BY id)) FROM (
    SELECT id, (SELECT jsonb_agg(c ORDER BY id, odd) FROM (
        SELECT child.id, g.odd, g.n FROM many child JOIN (SELECT k, id % 2 AS odd, count(*) AS n FROM many GROUP BY 1, 2) g
        ON g.k = child.id WHERE child.k = m.id) c)
    FROM many m WHERE id <= 1200) s;
