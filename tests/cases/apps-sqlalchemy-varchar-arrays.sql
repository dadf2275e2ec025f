-- SQLAlchemy's ARRAY(String) is varchar[], and it casts each item that it binds.
CREATE TABLE t (id int, tags varchar[], label varchar(10));
CREATE INDEX ON t USING gin (tags);
INSERT INTO t VALUES (1, '{a,b}', 'a'), (2, '{c}', 'c'), (3, NULL, NULL);
PREPARE overlap(varchar, varchar) AS SELECT id FROM t WHERE tags && ARRAY[$1::VARCHAR, $2::VARCHAR] ORDER BY 1;
EXECUTE overlap('a', 'z');
EXECUTE overlap('b', 'c');
SELECT id FROM t WHERE (tags || '{c}'::VARCHAR[]) @> '{a,c}'::VARCHAR[];
SELECT id FROM t WHERE array_cat(tags, tags) || label <@ tags ORDER BY 1;
SELECT id, tags @> ARRAY[label], ARRAY[label] = tags, ARRAY[label] < tags, tags IS DISTINCT FROM ARRAY[label] FROM t ORDER BY 1;
SELECT id FROM t WHERE tags IN (ARRAY['a'::varchar, 'b'], ARRAY[label]) ORDER BY 1;
SELECT id FROM t WHERE tags && ARRAY['a'::text];
SELECT id FROM t WHERE tags && '{a}'::text[];
