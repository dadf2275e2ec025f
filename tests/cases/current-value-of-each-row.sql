\echo a default
CREATE TABLE nodes (id serial, root int DEFAULT currval(pg_get_serial_sequence('nodes', 'id')), x int);
INSERT INTO nodes (x) VALUES (0), (0), (0) RETURNING id, root;
INSERT INTO nodes (x) SELECT g FROM generate_series(1, 2) g RETURNING id, root, lastval();
COPY nodes (x) FROM STDIN;
7
8
\.
SELECT id, root FROM nodes WHERE x > 6 ORDER BY 1;
\echo a default that names the sequence of its own table
CREATE TABLE orders (id serial, number text DEFAULT 'N' || currval('orders_id_seq'), note text);
INSERT INTO orders (note) VALUES ('a'), ('b') RETURNING id, number;
ALTER SEQUENCE orders_id_seq RENAME TO order_numbers;
ALTER TABLE orders ADD line serial, ADD label text;
INSERT INTO orders (note) VALUES ('c'), ('d') RETURNING id, number;
DROP TABLE orders;
\echo a trigger
CREATE TABLE invoices (id serial, number text);
CREATE FUNCTION last_invoice() RETURNS bigint LANGUAGE sql AS $$ SELECT currval('invoices_id_seq') $$;
CREATE FUNCTION number_invoice() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN new.number := 'INV-' || last_invoice(); RETURN new; END $$;
CREATE TRIGGER numbers BEFORE INSERT ON invoices FOR EACH ROW EXECUTE FUNCTION number_invoice();
INSERT INTO invoices (number) VALUES (NULL), (NULL) RETURNING *;
INSERT INTO invoices (number) SELECT NULL FROM generate_series(1, 2) RETURNING *;
COPY invoices (number) FROM STDIN;
a
b
\.
SELECT * FROM invoices WHERE id > 4 ORDER BY 1;
\echo VALUES
CREATE SEQUENCE counter;
CREATE TABLE pairs (a int, b int);
INSERT INTO pairs VALUES (nextval('counter'), currval('counter')), (nextval('counter'), currval('counter')) RETURNING *;
\echo a trigger that only a partition has
CREATE TABLE tickets (id serial, kind int, seen bigint) PARTITION BY LIST (kind);
CREATE TABLE first_tickets PARTITION OF tickets FOR VALUES IN (1);
CREATE FUNCTION see_ticket() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN new.seen := currval('tickets_id_seq'); RETURN new; END $$;
CREATE TRIGGER sees BEFORE INSERT ON first_tickets FOR EACH ROW EXECUTE FUNCTION see_ticket();
INSERT INTO tickets (kind) VALUES (1), (1) RETURNING id, seen;
