-- Routing, rows that move, upserts, constraints and foreign keys in both directions.
CREATE TABLE regions (region text PRIMARY KEY)
INSERT INTO regions VALUES ('eu'), ('us'), ('uk'), ('jp'), ('br')
CREATE TABLE orders (region text REFERENCES regions ON UPDATE CASCADE ON DELETE CASCADE, id int, amount int NOT NULL DEFAULT 5 CHECK (amount > 0), twice int GENERATED ALWAYS AS (amount * 2) STORED, code text, PRIMARY KEY (region, id), UNIQUE (code, id, region)) PARTITION BY LIST (region)
CREATE TABLE orders_eu PARTITION OF orders (amount DEFAULT 7, CONSTRAINT small CHECK (amount < 100)) FOR VALUES IN ('eu', 'uk')
CREATE TABLE orders_us (code text, amount int NOT NULL CONSTRAINT orders_amount_check CHECK (amount > 0), twice int GENERATED ALWAYS AS (amount * 2) STORED, id int NOT NULL, region text NOT NULL)
INSERT INTO orders_us (region, id, amount) VALUES ('us', 1, 10)
ALTER TABLE orders ATTACH PARTITION orders_us FOR VALUES IN ('us')
CREATE TABLE orders_jp PARTITION OF orders FOR VALUES IN ('jp') PARTITION BY RANGE (id)
CREATE TABLE orders_jp_1 PARTITION OF orders_jp FOR VALUES FROM (0) TO (10)
CREATE TABLE orders_jp_2 PARTITION OF orders_jp FOR VALUES FROM (10) TO (20)
INSERT INTO orders (region, id, amount, code) VALUES ('eu', 2, 20, 'a'), ('us', 3, 300, 'a'), ('jp', 4, 40, 'b'), ('uk', 5, 50, 'c'), ('jp', 16, 60, 'd') RETURNING tableoid::regclass, *
CREATE TABLE lines (region text, id int, n int, FOREIGN KEY (region, id) REFERENCES orders ON UPDATE CASCADE ON DELETE CASCADE) PARTITION BY RANGE (n)
CREATE TABLE lines_1 PARTITION OF lines FOR VALUES FROM (0) TO (10)
CREATE TABLE lines_2 PARTITION OF lines DEFAULT
INSERT INTO lines VALUES ('eu', 2, 1), ('us', 3, 2), ('us', 3, 20), ('jp', 4, 30)
CREATE TABLE notes (region text, id int, CONSTRAINT of_order FOREIGN KEY (region, id) REFERENCES orders DEFERRABLE)
INSERT INTO notes VALUES ('uk', 5)
-- try
INSERT INTO orders (region, id) VALUES ('eu', 9), ('jp', 9), ('us', 9), ('eu', 8), ('jp', 19) RETURNING tableoid::regclass, *
INSERT INTO orders_eu (region, id) VALUES ('eu', 9) RETURNING tableoid::regclass, *
INSERT INTO orders_jp (region, id) VALUES ('jp', 12) RETURNING tableoid::regclass, *
INSERT INTO orders (region, id) SELECT region, id + 1 FROM orders WHERE id > 1 RETURNING *
INSERT INTO orders (region, id) VALUES ('br', 9)
INSERT INTO orders (region, id) VALUES ('jp', 99)
INSERT INTO orders (region, id) VALUES (NULL, 9)
INSERT INTO orders (region, id) VALUES ('eu', NULL)
INSERT INTO orders (region, id) VALUES ('us', 3)
INSERT INTO orders (region, id, amount) VALUES ('us', 9, 0)
INSERT INTO orders (region, id, amount) VALUES ('eu', 9, 100)
INSERT INTO orders_eu (region, id) VALUES ('us', 9)
INSERT INTO orders_jp (region, id) VALUES ('us', 9)
INSERT INTO orders_jp_1 (region, id) VALUES ('us', 9)
INSERT INTO orders_jp_1 (region, id) VALUES ('jp', 10)
INSERT INTO lines_2 VALUES ('eu', 2, 5)
INSERT INTO lines_2 VALUES ('eu', 2, NULL) RETURNING *
INSERT INTO orders (region, id) VALUES ('us', 3), ('eu', 3), ('jp', 16) ON CONFLICT DO NOTHING RETURNING *
INSERT INTO orders (region, id, amount) VALUES ('us', 3, 1), ('eu', 3, 2), ('jp', 16, 3) ON CONFLICT (region, id) DO UPDATE SET amount = orders.amount + excluded.amount RETURNING tableoid::regclass, *
INSERT INTO orders (region, id, code) VALUES ('us', 3, 'a'), ('eu', 2, 'a') ON CONFLICT ON CONSTRAINT orders_code_id_region_key DO UPDATE SET amount = 1 WHERE orders.amount > 100 RETURNING *
INSERT INTO orders (region, id) VALUES ('us', 1) ON CONFLICT (region, id) DO UPDATE SET region = 'eu'
INSERT INTO orders (region, id) VALUES ('us', 1), ('us', 1) ON CONFLICT (region, id) DO UPDATE SET amount = 2
INSERT INTO orders (region, id) VALUES ('us', 1) ON CONFLICT (id) DO NOTHING
UPDATE orders SET amount = amount + 1 RETURNING tableoid::regclass, *
UPDATE orders SET amount = 1 WHERE region = 'us' AND id = 3 RETURNING *
UPDATE orders SET amount = 1 WHERE tableoid = 'orders_us'::regclass RETURNING id
UPDATE orders SET amount = 100 WHERE id = 2
UPDATE orders SET region = 'jp' WHERE id < 4 RETURNING tableoid::regclass, *
UPDATE orders SET region = 'us' WHERE id = 2; SELECT tableoid::regclass, * FROM lines
UPDATE orders SET region = 'us' WHERE id = 2; SELECT tableoid::regclass, * FROM orders
UPDATE orders SET region = 'eu' WHERE id = 3
UPDATE orders SET region = 'br' WHERE id = 3
UPDATE orders SET region = 'us', id = 1, code = NULL WHERE id = 2
UPDATE orders_jp SET id = 20 - id - 1 RETURNING tableoid::regclass, id
UPDATE orders_jp SET region = 'us'
UPDATE orders_jp_1 SET id = 12
UPDATE orders_us SET id = id + 10; SELECT * FROM lines
UPDATE orders o SET amount = l.n FROM lines l WHERE (l.region, l.id) = (o.region, o.id) AND n < 10 RETURNING o.*, l.tableoid::regclass
UPDATE ONLY orders SET amount = 1
UPDATE lines SET n = 25 - n RETURNING tableoid::regclass, *
UPDATE regions SET region = 'ie' WHERE region = 'eu'
DELETE FROM ONLY orders
DELETE FROM orders WHERE id <> 5 RETURNING tableoid::regclass, *
DELETE FROM orders WHERE region = 'us'; SELECT * FROM lines
DELETE FROM orders_us; SELECT * FROM lines
DELETE FROM orders_jp WHERE id = 4; SELECT * FROM lines
DELETE FROM orders o USING lines l WHERE (l.region, l.id) = (o.region, o.id) RETURNING o.id
DELETE FROM regions WHERE region IN ('jp', 'us'); SELECT id FROM orders UNION ALL SELECT n FROM lines
WITH gone AS (DELETE FROM orders WHERE id = 16 RETURNING *) INSERT INTO orders (region, id) SELECT 'us', id FROM gone RETURNING *
INSERT INTO notes VALUES ('us', 3), ('jp', 16), ('eu', 2), (NULL, 1)
INSERT INTO notes VALUES ('us', 2)
INSERT INTO notes VALUES ('br', 2)
SET CONSTRAINTS of_order DEFERRED; INSERT INTO notes VALUES ('us', 2); INSERT INTO orders (region, id) VALUES ('us', 2); SET CONSTRAINTS ALL IMMEDIATE
SET CONSTRAINTS ALL DEFERRED; INSERT INTO notes VALUES ('us', 2); SET CONSTRAINTS ALL IMMEDIATE
SET CONSTRAINTS ALL DEFERRED; DELETE FROM orders_eu; INSERT INTO orders (region, id) VALUES ('uk', 5); SET CONSTRAINTS ALL IMMEDIATE
DELETE FROM orders WHERE id = 5 -- SQLSTATE only
DELETE FROM orders_eu -- SQLSTATE only
UPDATE orders SET region = 'us' WHERE id = 5 -- SQLSTATE only
ALTER TABLE orders DETACH PARTITION orders_eu -- SQLSTATE only
INSERT INTO lines VALUES ('us', 2, 1)
INSERT INTO lines_1 VALUES ('us', 2, 1)
TRUNCATE orders
TRUNCATE orders_us
TRUNCATE ONLY lines
TRUNCATE lines; SELECT count(*) FROM lines_2
TRUNCATE regions CASCADE; SELECT (SELECT count(*) FROM orders), (SELECT count(*) FROM lines), (SELECT count(*) FROM notes)
DROP TABLE orders_us
DROP TABLE orders_us CASCADE; SELECT conrelid::regclass, conname FROM pg_constraint WHERE contype = 'f'
DROP TABLE lines; DELETE FROM orders WHERE region = 'us'
ALTER TABLE lines DETACH PARTITION lines_2; DELETE FROM orders WHERE region = 'us'; SELECT * FROM lines_2
ALTER TABLE orders_jp DETACH PARTITION orders_jp_2; INSERT INTO orders_jp_2 (region, id) VALUES ('xx', 99)
CREATE TABLE l (LIKE lines); INSERT INTO l VALUES ('us', 99, 100); ALTER TABLE lines ATTACH PARTITION l FOR VALUES FROM (100) TO (200)
SAVEPOINT s; CREATE TABLE orders_br PARTITION OF orders DEFAULT; INSERT INTO orders (region, id) VALUES ('br', 1); ROLLBACK TO s; INSERT INTO orders (region, id) VALUES ('br', 1)
-- end
CREATE TABLE serials (id bigint GENERATED ALWAYS AS IDENTITY, s serial, k int) PARTITION BY RANGE (id)
CREATE TABLE serials_1 PARTITION OF serials FOR VALUES FROM (1) TO (3)
CREATE TABLE serials_2 PARTITION OF serials FOR VALUES FROM (3) TO (9)
INSERT INTO serials (k) SELECT generate_series(1, 4) RETURNING tableoid::regclass, *
INSERT INTO serials_2 (id, k) VALUES (8, 0) RETURNING *
TRUNCATE serials RESTART IDENTITY
INSERT INTO serials (k) VALUES (1) RETURNING *
DROP TABLE serials
