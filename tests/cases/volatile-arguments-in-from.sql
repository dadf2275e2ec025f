-- A function in FROM evaluates a volatile argument once, however many columns it returns.
CREATE SEQUENCE tickets;
SELECT * FROM jsonb_each_text(jsonb_build_object('k' || nextval('tickets'), 'v')) ORDER BY 1;
SELECT * FROM generate_series(1, nextval('tickets')) WITH ORDINALITY ORDER BY 1;
CREATE FUNCTION ticket(n int) RETURNS jsonb LANGUAGE plpgsql AS $$
BEGIN RETURN jsonb_build_object('a', n, 'b', nextval('tickets') > 0); END $$;
SELECT * FROM jsonb_to_record(ticket(1)) AS r(a int, b boolean);
CREATE TABLE orders (id int);
INSERT INTO orders VALUES (1), (2);
SELECT id, key, value FROM orders, jsonb_each(ticket(id)) ORDER BY 1, 2;
SELECT nextval('tickets');
