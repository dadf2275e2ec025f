-- Forms that pgflow, pgstac, Kanel and pgcli use.
PREPARE cascade(text) AS WITH RECURSIVE r AS (SELECT 1 AS n, $1 AS why UNION ALL SELECT n + 1, 'dependency'::text FROM r WHERE n < 2) TABLE r;
EXECUTE cascade('skipped');
EXECUTE cascade(NULL);
SELECT t, (WITH RECURSIVE r AS (SELECT t AS s UNION ALL SELECT s || 'x' FROM r WHERE length(s) < 3) SELECT max(s) FROM r) FROM unnest('{a,b}'::text[]) t;
SELECT to_json(E'a\n'
  'b\t''c\\'
  '\x41\u00e9');
CREATE TABLE items (at int, span interval day to second(2), plain interval(3), PRIMARY KEY (span, at)) PARTITION BY RANGE (at);
CREATE TABLE items_1 PARTITION OF items FOR VALUES FROM (0) TO (10);
CREATE TABLE items_2 PARTITION OF items FOR VALUES FROM (10) TO (20);
CREATE FUNCTION relations(query text) RETURNS jsonb LANGUAGE plpgsql AS $$
DECLARE plan jsonb;
BEGIN
    EXECUTE 'EXPLAIN (FORMAT JSON) ' || query INTO plan;
    RETURN jsonb_path_query_array(plan, 'strict $.**."Relation Name"');
END $$;
SELECT relations('SELECT 1 FROM items'), relations('SELECT 1 FROM items WHERE at > 12'), relations('SELECT * FROM items_1');
SELECT attname, information_schema._pg_interval_type(atttypid, atttypmod), information_schema._pg_index_position('items_pkey'::regclass, attnum)
FROM pg_attribute WHERE attrelid = 'items'::regclass AND attnum > 0 ORDER BY attnum;
CREATE SEQUENCE numbers;
SELECT attname, atttypid::regtype, attnotnull FROM pg_attribute WHERE attrelid = 'numbers'::regclass AND attnum > 0 ORDER BY attnum;
SELECT count(*) FROM information_schema.columns WHERE table_name = 'numbers';
