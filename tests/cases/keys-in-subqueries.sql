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

-- Blanks at the end do not divide a partition.
SELECT count(*) OVER (PARTITION BY x) FROM (VALUES ('a'::bpchar), ('a ')) v(x);
