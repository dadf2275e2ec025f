-- A brin index, and a btree index over jsonb, in memory and in segments.
CREATE TABLE t (id int, at timestamptz, doc jsonb);
CREATE INDEX t_at ON t USING brin (at, id) WITH (pages_per_range = 32, autosummarize = on);
CREATE INDEX t_id ON t USING brin (id int4_minmax_multi_ops);
CREATE INDEX t_doc ON t (doc);
CREATE UNIQUE INDEX ON t USING brin (id);
CREATE INDEX ON t USING brin (doc);
CREATE INDEX ON t USING brin (id text_minmax_ops);
SELECT indexdef FROM pg_indexes WHERE tablename = 't' ORDER BY 1;
INSERT INTO t SELECT g, timestamptz '2024-01-01 00:00Z' + g * interval '1 hour', jsonb_build_array(g % 500) FROM generate_series(1, 2000) g;
VACUUM t;
INSERT INTO t VALUES (0, '2024-01-01 01:30Z', '[7.0]'), (-1, NULL, NULL), (-2, NULL, '"a"');
SELECT id FROM t WHERE at < '2024-01-01 03:00Z' ORDER BY id;
SELECT id FROM t WHERE doc = '[7]' ORDER BY id;
SELECT id FROM t WHERE doc > '[498]' ORDER BY id;
SELECT id FROM t WHERE doc IS NULL;
SELECT doc FROM t ORDER BY doc LIMIT 2;
ALTER TABLE t ALTER doc TYPE text;
SELECT id FROM t WHERE doc = '[7.0]';
