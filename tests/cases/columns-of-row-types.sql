-- A column, an attribute or a domain can have the row type of a table or a view, and follows renamed and added columns.
CREATE TYPE mood AS ENUM ('ok', 'sad');
CREATE TABLE orders (id int PRIMARY KEY, gone int, item text, mood mood);
ALTER TABLE orders DROP COLUMN gone;
CREATE TABLE history (n int, old orders, batch orders[], CHECK ((old).id > 0));
CREATE INDEX ON history (((old).item));
CREATE TYPE change AS (kind text, target orders);
CREATE DOMAIN known_order AS orders CHECK ((VALUE).id IS NOT NULL);
CREATE TABLE nested (h history, c change, k known_order);
CREATE FUNCTION remember() RETURNS trigger LANGUAGE plpgsql AS
$$ BEGIN INSERT INTO history VALUES (OLD.id, OLD, ARRAY[OLD, NEW]); RETURN NULL; END $$;
CREATE TRIGGER remember AFTER UPDATE ON orders FOR EACH ROW EXECUTE FUNCTION remember();
INSERT INTO orders VALUES (1, 'pen', 'ok'), (2, 'ink', NULL);
UPDATE orders SET item = upper(item) WHERE id = 1;
INSERT INTO history VALUES (3, '(3,cap,sad)'), (4, NULL);
INSERT INTO history VALUES (5, ROW(0, 'bad', NULL));
INSERT INTO nested SELECT h, ROW('update', old)::change, old FROM history h WHERE n = 1;
INSERT INTO nested (k) VALUES (ROW(NULL, 'x', NULL));
CREATE VIEW items AS SELECT n, (old).item FROM history;
CREATE MATERIALIZED VIEW snapshot AS SELECT o FROM orders o;
CREATE TABLE copied AS SELECT o FROM orders o;
SELECT * FROM history ORDER BY n;
SELECT column_name, data_type, udt_name FROM information_schema.columns WHERE table_name = 'history' ORDER BY ordinal_position;
SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'nested'::regclass AND attnum > 0 ORDER BY attnum;
VACUUM history;

ALTER TABLE orders ADD COLUMN price numeric;
ALTER TABLE orders RENAME COLUMN item TO article;
ALTER TYPE mood RENAME VALUE 'ok' TO 'fine';
ALTER TABLE orders RENAME TO sales;
UPDATE sales SET price = 1.50 WHERE id = 2;
UPDATE history SET old.price = 7 WHERE n = 3;
SELECT * FROM history ORDER BY n;
SELECT to_jsonb(nested) FROM nested;
SELECT * FROM items ORDER BY n;
SELECT n FROM history WHERE (old).article = 'pen';
SELECT to_jsonb(o) FROM snapshot ORDER BY (o).id;
SELECT to_jsonb(o) FROM copied ORDER BY (o).id;
SELECT s.id FROM sales s JOIN copied c ON c.o = s;
REFRESH MATERIALIZED VIEW snapshot;
SELECT * FROM snapshot ORDER BY (o).id;

-- The stored values could not follow these changes.
ALTER TABLE sales ALTER COLUMN price TYPE float8;
ALTER TABLE sales ADD COLUMN amount int DEFAULT 1;
ALTER TABLE sales ADD COLUMN number serial;
ALTER TABLE sales ADD COLUMN itself sales;
ALTER TABLE sales ADD COLUMN around nested[];
ALTER TYPE change ADD ATTRIBUTE around nested;
ALTER TABLE sales ALTER COLUMN price SET DEFAULT 0;

-- A rollback restores all copies.
BEGIN;
ALTER TABLE sales ADD COLUMN note text;
SELECT old FROM history WHERE n = 3;
ROLLBACK;
SELECT old FROM history WHERE n = 3;

-- The columns go with the table.
DROP TABLE nested;
DROP TABLE sales;
DROP TABLE sales CASCADE;
SELECT * FROM history ORDER BY n;

-- A relation is free again once its users are gone.
CREATE TABLE pair (a int, b text);
CREATE VIEW first AS SELECT a FROM pair;
CREATE TABLE holder (p pair, f first);
INSERT INTO holder VALUES ('(1,x)', '(2)');
CREATE OR REPLACE VIEW first AS SELECT a, a + 1 AS next FROM pair;
SELECT * FROM holder;
CREATE TABLE alike (LIKE holder);
ALTER TABLE holder DROP COLUMN p;
ALTER TABLE pair ALTER COLUMN b TYPE varchar(5);
DROP TABLE alike;
ALTER TABLE pair ALTER COLUMN b TYPE varchar(5);
DROP VIEW first;
DROP TABLE holder, pair CASCADE;

-- Parameters and indexes follow an added field.
CREATE TABLE point2 (x int, y int);
CREATE TYPE size2 AS (x int, y int);
CREATE TABLE shapes (id int, p point2, s size2);
CREATE INDEX ON shapes ((p IS NOT NULL));
CREATE INDEX ON shapes (id) WHERE s IS NOT NULL;
PREPARE add_shape AS INSERT INTO shapes VALUES ($1, $2, '(1,2)');
EXECUTE add_shape (1, '(1,2)');
VACUUM shapes;
ALTER TABLE point2 ADD COLUMN z int;
EXECUTE add_shape (2, '(1,2,3)');
ALTER TYPE size2 ADD ATTRIBUTE z int;
SELECT id FROM shapes WHERE (p IS NOT NULL) = false;
SELECT * FROM shapes ORDER BY id;
CREATE VIEW itself AS SELECT 1 AS a;
CREATE OR REPLACE VIEW itself AS SELECT 1 AS a, NULL::itself AS b;

-- The row of a partition becomes one of its parent by the names of its columns.
CREATE TABLE parent (a text, b text, n int) PARTITION BY LIST (n);
CREATE TABLE child (n int, b text, a text);
ALTER TABLE parent ATTACH PARTITION child DEFAULT;
CREATE TABLE seen (p parent);
CREATE FUNCTION see() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO seen VALUES (NEW); RETURN NULL; END $$;
CREATE TRIGGER see AFTER INSERT ON parent FOR EACH ROW EXECUTE FUNCTION see();
INSERT INTO parent VALUES ('A', 'B', 1);
SELECT child::parent, seen.p FROM child, seen;
