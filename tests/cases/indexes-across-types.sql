-- Indexes, statistics and partitions serve a column that a comparison converts, also around changes of the clocks.
-- PostgreSQL misses rows there with its own indexes and partition pruning, so the answers were made with these turned off.
CREATE TABLE t (id int, at timestamp, day date, code char(4), free bpchar, name text, meta jsonb);
INSERT INTO t SELECT i, stamp, stamp::date + (i % 3 - 1), chr(97 + i % 3) || repeat(chr((ARRAY[1, 32, 33, 97])[i % 4 + 1]), i % 5 / 2),
    chr(97 + i % 3) || repeat(' ', i % 4), 'doc-' || i, jsonb_build_object('n', i)
FROM generate_series(0, 2999) i,
    LATERAL (SELECT (ARRAY[timestamp '2024-03-01', '2024-10-20', '2011-12-20'])[i % 3 + 1] + i / 3 * interval '30 minutes' AS stamp) s;
INSERT INTO t (id, at, day) VALUES (-1, 'infinity', 'infinity'), (-2, '-infinity', '-infinity'), (-3, NULL, '300000-01-01');
CREATE INDEX ON t (at);
CREATE INDEX ON t (day);
CREATE INDEX ON t (code);
CREATE INDEX ON t (free);
CREATE INDEX ON t (name text_pattern_ops);
CREATE INDEX ON t USING gin (meta);
VACUUM ANALYZE t;
CREATE TABLE p (id int, at timestamp) PARTITION BY RANGE (at);
CREATE TABLE p1 PARTITION OF p FOR VALUES FROM (MINVALUE) TO ('2024-03-10 03:00');
CREATE TABLE p2 PARTITION OF p FOR VALUES FROM ('2024-03-10 03:00') TO ('2024-11-03 01:30');
CREATE TABLE p3 PARTITION OF p DEFAULT;
INSERT INTO p SELECT id, at FROM t;
CREATE TABLE moments (m timestamptz);
INSERT INTO moments SELECT start + i * interval '30 minutes' FROM generate_series(0, 5) i,
    unnest('{2024-03-10 06:00+00, 2024-11-03 04:30+00, 2011-12-30 09:00+00, 2024-03-05 04:00+00}'::timestamptz[]) start;
INSERT INTO moments VALUES ('infinity'), ('-infinity'), (NULL);

-- Each moment is a constant of some queries, and the outer row of others.
CREATE FUNCTION counts() RETURNS SETOF text LANGUAGE plpgsql AS $$
DECLARE
    test text;
    moment timestamptz;
    n bigint;
    found_rows text;
BEGIN
    FOREACH test IN ARRAY ARRAY['t WHERE at = ?', 't WHERE at < ?', 't WHERE ? <= at', 't WHERE day = ?', 't WHERE day > ?',
        't WHERE day <= ?', 't WHERE day >= ?::timestamp', 't WHERE NOT (at > ? AND id > 9)', 'p WHERE at <= ?', 'p WHERE at = ?',
        't WHERE at BETWEEN ? AND ? + interval ''1 hour''', 't WHERE at IN (?, ''2024-03-02 00:00+00''::timestamptz)']
    LOOP
        found_rows := '';
        FOR moment IN SELECT m FROM moments ORDER BY m LOOP
            EXECUTE 'SELECT count(*) FROM ' || replace(test, '?', '$1') INTO n USING moment;
            found_rows := found_rows || n || ' ';
        END LOOP;
        RETURN NEXT found_rows;
        EXECUTE 'SELECT string_agg(n || '' '', '''' ORDER BY m) FROM (SELECT m, count(id) AS n FROM moments LEFT JOIN '
            || replace(replace(test, 'WHERE', 'ON'), '?', 'm') || ' GROUP BY m) s' INTO test;
        RETURN NEXT (test = found_rows)::text;
    END LOOP;
END $$;
SET TimeZone = 'America/New_York';
SELECT counts();
SELECT id FROM t WHERE at >= timestamptz '2024-03-10 07:00+00' ORDER BY at LIMIT 3;
SELECT m, (SELECT min(at) FROM t WHERE at > m), (SELECT count(*) FROM t WHERE day = m) FROM moments ORDER BY m LIMIT 9;
SET TimeZone = 'Pacific/Apia';
SELECT counts();

SELECT count(*) FROM t WHERE code IN ('a', 'b!', 'c ', 'too long');
SELECT count(*) FROM t WHERE code = ANY ('{a,baa}');
SELECT count(*) FROM t WHERE code > 'b';
SELECT count(*) FROM t WHERE code <= E'b\x01';
SELECT count(*) FROM t WHERE code < 'b!';
SELECT count(*) FROM t WHERE code = 'a '::text;
SELECT count(*) FROM t WHERE free = 'b';
SELECT count(*) FROM t WHERE free IN ('a', 'c') OR free BETWEEN 'b' AND 'b';
SELECT count(*) FROM t a JOIN t b ON b.code = a.code WHERE a.at < '2011-12-20 03:00';
SELECT count(*) FROM t a JOIN t b ON b.free = a.code WHERE a.at < '2011-12-20 03:00';

SELECT count(*) FROM t WHERE name ~ '^doc-12.';
SELECT count(*) FROM t WHERE name ~ '^doc-123?';
SELECT count(*) FROM t WHERE name ~ '^doc-12|9$';
SELECT count(*) FROM t WHERE name SIMILAR TO 'doc-12%' OR name ^@ 'doc-29';
SELECT count(*) FROM t WHERE name SIMILAR TO 'doc-123*';
SELECT id FROM t WHERE '{"n": 7}' <@ meta;
SELECT id FROM t WHERE meta @> ANY (ARRAY['{"n": 5}', '{"n": 777}', NULL]::jsonb[]) ORDER BY id;
SELECT meta @> ANY (ARRAY['{"n": 5}', NULL]::jsonb[]), meta ? ANY (ARRAY['n', 'm']) FROM t WHERE id IN (-1, 5, 6) ORDER BY id;
