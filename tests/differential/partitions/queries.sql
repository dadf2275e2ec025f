-- Scans, joins and searches over two levels of partitions, one of which has other column numbers than its parent.
CREATE TABLE items (tenant int, id int, label text, price numeric(8,2), e vector(3), PRIMARY KEY (tenant, id)) PARTITION BY RANGE (tenant)
CREATE TABLE items_low PARTITION OF items FOR VALUES FROM (MINVALUE) TO (3)
CREATE TABLE items_mid PARTITION OF items FOR VALUES FROM (3) TO (6) PARTITION BY HASH (id)
CREATE TABLE items_mid_0 PARTITION OF items_mid FOR VALUES WITH (MODULUS 2, REMAINDER 0)
CREATE TABLE items_mid_1 PARTITION OF items_mid FOR VALUES WITH (MODULUS 4, REMAINDER 1)
CREATE TABLE items_mid_3 PARTITION OF items_mid FOR VALUES WITH (MODULUS 4, REMAINDER 3)
CREATE TABLE items_high (gone int, e vector(3), price numeric(8,2), label text, id int NOT NULL, tenant int NOT NULL)
ALTER TABLE items_high DROP COLUMN gone
CREATE INDEX ON items (label)
ALTER TABLE items ATTACH PARTITION items_high FOR VALUES FROM (6) TO (8)
CREATE TABLE items_rest PARTITION OF items DEFAULT
INSERT INTO items SELECT i % 10, i, 'l' || i % 7, i / 4.0, ARRAY[i, i % 13, i % 5]::vector FROM generate_series(1, 300) i
CREATE TABLE tenants (tenant int PRIMARY KEY, name text)
INSERT INTO tenants SELECT i, 'n' || i FROM generate_series(0, 11) i
CREATE TABLE empty (a int, b text) PARTITION BY LIST (a)
CREATE VIEW cheap AS SELECT tenant, id FROM items WHERE price < 5
SET app.tenant = 7
-- try
SELECT * FROM items
SELECT tableoid::regclass, count(*), min(id), max(price) FROM items GROUP BY 1
SELECT tableoid::regclass, * FROM items_mid WHERE id < 50
SELECT tableoid::regclass, id FROM items_high WHERE id < 50
SELECT tableoid::regclass FROM tenants WHERE tenant = 1
SELECT id FROM items WHERE tableoid = 'items_mid_1'::regclass
SELECT c.relname, count(*) FROM items i JOIN pg_class c ON c.oid = i.tableoid GROUP BY 1
SELECT s.tableoid::regclass, id FROM (SELECT tableoid, id FROM items WHERE id < 5) s
SELECT count(*), count(tableoid) FROM (SELECT * FROM (SELECT tableoid, id FROM items WHERE id < 5) s) t
SELECT i, i.tableoid::regclass FROM items i WHERE id = 16
SELECT to_jsonb(i) - 'e', tableoid::regclass FROM items i WHERE id = 16
SELECT count(*) FROM items
SELECT count(*) FROM ONLY items
SELECT count(*) FROM ONLY items_low
SELECT count(*), max(a) FROM empty
SELECT * FROM empty WHERE a = 1 ORDER BY b LIMIT 1
SELECT * FROM cheap WHERE tenant = 6
SELECT * FROM items WHERE tenant = 7 AND id = 17
SELECT * FROM items WHERE tenant = 4 AND id = 14
SELECT * FROM items WHERE tenant = 40 AND id = 14
SELECT * FROM items WHERE (tenant, id) IN ((1, 1), (7, 27), (4, 4), (9, 8))
SELECT id FROM items WHERE id = 26
SELECT id FROM items WHERE tenant IN (2, 6, 9) AND id < 60
SELECT id FROM items WHERE tenant = ANY ('{3,7}') AND id = ANY ('{3,7,13,17,18}')
SELECT count(*) FROM items WHERE tenant > 2 AND tenant <= 6
SELECT count(*) FROM items WHERE tenant < 3 OR tenant >= 8
SELECT count(*) FROM items WHERE tenant = 1 OR label = 'l1'
SELECT count(*) FROM items WHERE tenant <> 6 AND NOT tenant < 5
SELECT count(*) FROM items WHERE tenant NOT IN (1, 6)
SELECT count(*) FROM items WHERE tenant IS NULL
SELECT count(*) FROM items WHERE tenant = NULL
SELECT count(*) FROM items WHERE tenant < 2.5
SELECT count(*) FROM items WHERE tenant > 5.5
SELECT count(*) FROM items WHERE tenant < 5000000000
SELECT count(*) FROM items WHERE tenant = 4::bigint AND id = 14::smallint
SELECT count(*) FROM items WHERE tenant = current_setting('app.tenant')::int
SET LOCAL app.tenant = 3; SELECT min(id) FROM items WHERE tenant = current_setting('app.tenant')::int
SELECT min(id) FROM items WHERE tenant = (SELECT max(tenant) - 5 FROM tenants)
SELECT id FROM items WHERE label = 'l3'
SELECT id FROM items WHERE label LIKE 'l3%' AND price BETWEEN 3 AND 30
SELECT tenant, id FROM items ORDER BY tenant, id LIMIT 40
SELECT tenant, id FROM items ORDER BY tenant DESC, id DESC LIMIT 70 OFFSET 55
SELECT tenant, id FROM items WHERE (tenant, id) > (5, 280) ORDER BY tenant, id LIMIT 8
SELECT label, id FROM items ORDER BY label, id LIMIT 50
SELECT min(tenant), max(tenant), max(label) FROM items
SELECT DISTINCT label FROM items WHERE tenant > 5
SELECT name, id FROM tenants JOIN items USING (tenant) WHERE name IN ('n4', 'n6')
SELECT t.tenant, i.id FROM tenants t LEFT JOIN items i ON i.tenant = t.tenant AND i.id = t.tenant + 10
SELECT a.id, b.id FROM items a JOIN items b ON b.tenant = a.tenant + 1 AND b.id = a.id + 1 WHERE a.id < 30
SELECT a.id FROM items a JOIN items b USING (tenant, id) WHERE b.price > 70
SELECT a.tableoid::regclass, b.tableoid::regclass FROM items a, items b WHERE b.id = a.id + 1 AND a.id < 12
SELECT tenant FROM tenants t WHERE NOT EXISTS (SELECT FROM items i WHERE i.tenant = t.tenant)
SELECT tenant, (SELECT max(id) FROM items i WHERE i.tenant = t.tenant) FROM tenants t
SELECT t.tenant, l.id FROM tenants t, LATERAL (SELECT id FROM items i WHERE i.tenant = t.tenant ORDER BY id DESC LIMIT 2) l ORDER BY 1, 2
SELECT id FROM items WHERE tenant IN (4, 6) AND id < 40 FOR UPDATE
SELECT id, label FROM items ORDER BY id LIMIT 8 FOR UPDATE SKIP LOCKED
SELECT name, id FROM tenants JOIN items i USING (tenant) WHERE id < 9 FOR SHARE OF i
SELECT id, label FROM items ORDER BY e <-> '[100.3,2,1]' LIMIT 9
-- end
CREATE INDEX ON items USING hnsw (e vector_l2_ops)
SET hnsw.ef_search = 400
-- try
SELECT id, label, price FROM items ORDER BY e <-> '[100.3,2,1]' LIMIT 9
SELECT id, tableoid::regclass FROM items ORDER BY e <-> '[100.3,2,1]' LIMIT 9
SELECT * FROM items WHERE tenant = 7 ORDER BY e <-> '[100.3,2,1]' LIMIT 4
SELECT id FROM items WHERE tenant = 4 AND label <> 'l3' ORDER BY e <-> '[100.3,2,1]' LIMIT 4
SELECT id FROM items WHERE tenant IN (1, 6) AND label = 'l3' ORDER BY e <-> '[100.3,2,1]' LIMIT 4
SELECT id FROM items WHERE id % 3 = 0 AND tenant > 4 ORDER BY e <-> '[100.3,2,1]' LIMIT 4
SELECT id FROM items WHERE tenant = current_setting('app.tenant')::int ORDER BY e <-> '[100.3,2,1]' LIMIT 4
SELECT id FROM items WHERE tenant = 1 AND tenant = 7 ORDER BY e <-> '[100.3,2,1]' LIMIT 4
SELECT id FROM items WHERE tableoid = 'items_high'::regclass ORDER BY e <-> '[100.3,2,1]' LIMIT 4
SELECT id FROM ONLY items ORDER BY e <-> '[100.3,2,1]' LIMIT 4
SELECT id FROM items WHERE e <-> '[100.3,2,1]' < 8
SELECT id FROM items ORDER BY e <#> '[1,0.01,0.001]' LIMIT 5
SELECT t.tenant, l.id FROM tenants t, LATERAL (SELECT id FROM items i WHERE i.tenant = t.tenant ORDER BY e <-> '[50.3,2,1]' LIMIT 2) l ORDER BY 1, 2
SELECT id FROM items ORDER BY e <-> '[100.3,2,1]' LIMIT 5 FOR UPDATE
UPDATE items SET tenant = 7, e = '[500,0,0]' WHERE id = 1; SELECT tenant, id FROM items ORDER BY e <-> '[500,2,1]' LIMIT 2
-- end
-- Pruning by other types, by several columns and by expressions.
CREATE TABLE log (at timestamptz, kind text) PARTITION BY RANGE (at)
CREATE TABLE log_1 PARTITION OF log FOR VALUES FROM ('2024-01-01') TO ('2024-02-01')
CREATE TABLE log_2 PARTITION OF log FOR VALUES FROM ('2024-02-01') TO (MAXVALUE) PARTITION BY LIST (lower(kind))
CREATE TABLE log_2a PARTITION OF log_2 FOR VALUES IN ('a', 'b', NULL)
CREATE TABLE log_2z PARTITION OF log_2 DEFAULT
INSERT INTO log SELECT '2024-01-01'::timestamptz + i * interval '1 day', (ARRAY['A', 'b', 'C'])[i % 4] FROM generate_series(0, 70) i
CREATE TABLE grid (a int, b text, n int) PARTITION BY RANGE (a, b)
CREATE TABLE grid_1 PARTITION OF grid FOR VALUES FROM (MINVALUE, MINVALUE) TO (2, 'c')
CREATE TABLE grid_2 PARTITION OF grid FOR VALUES FROM (2, 'c') TO (2, MAXVALUE)
CREATE TABLE grid_3 PARTITION OF grid FOR VALUES FROM (3, 'b') TO (5, MINVALUE)
CREATE TABLE grid_4 PARTITION OF grid DEFAULT
INSERT INTO grid SELECT a, b, 1 FROM unnest(ARRAY[1, 2, 3, 4, 5, NULL]) a, unnest(ARRAY['a', 'b', 'c', 'd', NULL]) b
-- try
SELECT tableoid::regclass, * FROM log
SELECT count(*) FROM log WHERE at >= '2024-02-01'
SELECT count(*) FROM log WHERE at <= '2024-02-01'::date
SET LOCAL timezone = 'America/New_York'; SELECT count(*) FROM log WHERE at > '2024-01-31 18:00'::timestamp
SELECT count(*) FROM log WHERE at < now() - interval '1 day' AND lower(kind) = 'c'
SELECT count(*) FROM log WHERE lower(kind) IS NULL
SELECT count(*) FROM log WHERE kind = 'A'
SELECT tableoid::regclass, * FROM grid
SELECT * FROM grid WHERE a = 2
SELECT * FROM grid WHERE a = 2 AND b >= 'c'
SELECT * FROM grid WHERE a = 3 AND b < 'c'
SELECT * FROM grid WHERE a > 2 AND b = 'a'
SELECT * FROM grid WHERE a <= 2 AND b IS NULL
SELECT * FROM grid WHERE b = 'd'
SELECT * FROM grid WHERE a IS NOT NULL AND a >= 5
-- end
