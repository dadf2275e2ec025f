-- Counts and NULL tests of vectors, for rows in segments, rows in memory, added columns, joins and partitions.
CREATE TABLE doc (id int PRIMARY KEY, owner int);
CREATE TABLE chunk (id int PRIMARY KEY, doc int, v vector(3), w vector(2), h halfvec(2));
CREATE INDEX ON chunk (doc);
INSERT INTO doc SELECT g, g % 3 FROM generate_series(0, 120) g;
INSERT INTO chunk SELECT g, g % 100, CASE WHEN g % 3 > 0 THEN ARRAY[g, 1, 2]::vector END,
    CASE WHEN g % 5 > 0 THEN ARRAY[g, 1]::vector END, CASE WHEN g % 7 > 0 THEN ARRAY[g % 9, 1]::halfvec END
FROM generate_series(1, 2000) g;
VACUUM chunk;
ALTER TABLE chunk ADD later vector(2), ADD filled vector(2) DEFAULT '[1,2]';
INSERT INTO chunk SELECT g, g % 100, CASE WHEN g % 2 > 0 THEN ARRAY[g, 1, 2]::vector END FROM generate_series(2001, 2100) g;
UPDATE chunk SET later = '[3,4]', filled = NULL WHERE id % 50 = 1;
DELETE FROM chunk WHERE id % 11 = 0;
SELECT count(*), count(v), count(w), count(h), count(later), count(filled) FROM chunk;
SELECT doc % 4, count(v), count(*) FILTER (WHERE w IS NULL), count(DISTINCT h) FROM chunk GROUP BY 1 ORDER BY 1;
SELECT v IS NULL, later IS NULL, count(*) FROM chunk GROUP BY 1, 2 ORDER BY 1, 2;
SELECT id, v IS NOT NULL, CASE WHEN w IS NULL THEN 'none' ELSE w::text END FROM chunk WHERE doc = 5 AND id < 500 ORDER BY id;
SELECT v IS NULL, filled IS NULL FROM chunk WHERE id = 51;
SELECT id, v IS NULL FROM chunk ORDER BY id DESC LIMIT 3;
SELECT count(*) FROM chunk WHERE v IS NOT NULL;
SELECT count(*), count(v) FROM chunk WHERE v IS NULL OR (w IS NULL AND doc < 50);
SELECT count(*) FROM chunk WHERE later IS NULL AND filled IS NOT NULL AND 100 / (doc + 1) > 2;
SELECT count(v) FROM chunk WHERE v IS NOT NULL AND v <-> '[0,1,2]' < 20;
SELECT count(v), sum(vector_dims(v)), sum(vector_dims(h)), sum(vector_dims(later)), sum(vector_dims(filled)) FROM chunk;
SELECT count(v), max(vector_norm(v))::int FROM chunk;
SELECT vector_dims(v), count(*) FROM chunk WHERE vector_dims(w) = 2 GROUP BY 1 ORDER BY 1;
SELECT count(*) FROM chunk WHERE vector_dims(v) <> 3;
SELECT d.id, vector_dims(c.v) FROM doc d LEFT JOIN chunk c ON c.id = d.id WHERE d.id < 4 ORDER BY 1;
SELECT vector_dims(v), unnest(w::real[]) FROM chunk WHERE id IN (2, 3) ORDER BY 1, 2;
SELECT id, v FROM chunk WHERE v IS NOT NULL AND w IS NULL AND id < 30 ORDER BY id;
SELECT id, w IS NULL FROM chunk WHERE w IS NULL ORDER BY v <-> '[0,1,2]' LIMIT 3;
SELECT d.owner, count(*), count(c.v) FROM doc d LEFT JOIN chunk c ON c.doc = d.id GROUP BY 1 ORDER BY 1;
SELECT count(c.v), count(c.later) FROM doc d JOIN chunk c ON c.doc = d.id WHERE d.id IN (1, 2);
SELECT count(*), count(a.v), count(b.w) FROM chunk a FULL JOIN chunk b ON a.id = b.id + 1500 AND (a.v IS NULL) = (b.v IS NULL);
SELECT d.id, (SELECT count(c.v) FROM chunk c WHERE c.doc = d.id) FROM doc d WHERE d.id IN (3, 4, 110) ORDER BY 1;
SELECT d.id, (SELECT count(v) FROM (SELECT v FROM chunk c WHERE c.doc = d.id AND v <-> ARRAY[d.id, 1, 2]::vector < 450 LIMIT 9) s)
FROM doc d WHERE d.id IN (3, 4) ORDER BY 1;
SELECT d.id, s.* FROM doc d, LATERAL (SELECT c.id, v IS NULL FROM chunk c WHERE c.doc = d.id ORDER BY c.id LIMIT 2) s
WHERE d.id IN (3, 4) ORDER BY 1, 2;
PREPARE progress(int) AS SELECT count(v), count(*) FROM chunk WHERE doc = $1 OR (w IS NULL AND id < $1 * 100);
EXECUTE progress(1);
EXECUTE progress(2);
EXECUTE progress(3);
BEGIN;
UPDATE chunk SET v = '[0,0,1]' WHERE v IS NULL AND doc < 10;
SELECT count(v) FROM chunk;
ROLLBACK;
CREATE TABLE parted (id int, v vector(3)) PARTITION BY RANGE (id);
CREATE TABLE low PARTITION OF parted FOR VALUES FROM (0) TO (1000);
CREATE TABLE high (v vector(3), id int);
ALTER TABLE parted ATTACH PARTITION high FOR VALUES FROM (1000) TO (9000);
INSERT INTO parted SELECT id, v FROM chunk;
VACUUM high;
SELECT id / 1000, count(v), count(*) FROM parted GROUP BY 1 ORDER BY 1;
SELECT count(*) FROM parted WHERE v IS NOT NULL;
