-- gist and spgist indexes over ranges and scalars give the answers of a scan, in memory and in segments.
CREATE TABLE t (id int, room int, r int4range, n numrange, name text, net inet, a int[]);
CREATE INDEX ON t USING gist (room);
CREATE INDEX ON t USING gist (a);
CREATE EXTENSION btree_gist;
CREATE INDEX ON t USING gist (r);
CREATE INDEX ON t USING gist (r, room gist_int4_ops) INCLUDE (id) WITH (buffering = off);
CREATE INDEX ON t USING gist (n) WHERE id > 0;
CREATE INDEX ON t USING gist (int4range(id, id + 2));
CREATE INDEX ON t USING gist (net inet_ops);
CREATE INDEX ON t USING spgist (name);
CREATE INDEX ON t USING spgist (r, name);
CREATE INDEX ON t USING spgist (room);
CREATE INDEX ON t USING gist (room gist_text_ops);
CREATE INDEX ON t USING gist (room range_ops);
CREATE UNIQUE INDEX ON t USING gist (r);
SELECT indexdef FROM pg_indexes WHERE tablename = 't' ORDER BY indexname;
INSERT INTO t SELECT g, g % 50, int4range(g, g + g % 7), numrange(g / 4.0, g / 4.0 + 1, '(]'), 'n' || g FROM generate_series(1, 3000) g;
VACUUM t;
INSERT INTO t VALUES (3001, 1, '(,3)', '(,)'), (3002, 1, '[2990,)', 'empty'), (3003, NULL, NULL, NULL);
CREATE FUNCTION ids(condition text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE found text;
BEGIN
    EXECUTE 'SELECT count(*) || '' '' || coalesce(sum(id), 0) FROM t WHERE ' || condition INTO found;
    RETURN condition || ': ' || found;
END $$;
SELECT ids(format(form, operator, range))
FROM unnest(ARRAY['r %s %L::int4range', '%2$L::int4range %1$s r', 'room = 10 AND r %s %L::int4range']) WITH ORDINALITY f (form, i),
    unnest(ARRAY['&&', '@>', '<@', '<<', '>>', '&<', '&>', '-|-', '=']) WITH ORDINALITY o (operator, j),
    unnest(ARRAY['[10,13)', '[2985,2989)', '(,5)', 'empty']) WITH ORDINALITY r (range, k)
ORDER BY i, j, k;
SELECT ids(condition) FROM unnest(ARRAY['r @> 10', '10 <@ r', 'r @> NULL::int', 'n @> 3.250', 'n && ''[1,2.25]'' AND id > 0', 'n @> ''(1,2]''::numrange',
    'int4range(id, id + 2) @> 9', 'room = 7', 'room > 48', 'name = ''n17''', 'name LIKE ''n299%''', 'r && ''[1,3)'' OR r >> ''[2990,2995)''']) condition;
DROP EXTENSION btree_gist CASCADE;
SELECT indexname FROM pg_indexes WHERE tablename = 't' ORDER BY 1;
