CREATE SCHEMA shop;
CREATE TABLE customers (id int PRIMARY KEY, email text UNIQUE CHECK (email <> ''));
CREATE TABLE shop.orders (id int PRIMARY KEY, customer int REFERENCES customers);
SELECT table_schema, table_name, constraint_schema, constraint_name FROM information_schema.constraint_table_usage
WHERE table_schema <> 'pg_catalog' ORDER BY 4;
SELECT table_schema, table_name, column_name, constraint_schema, constraint_name FROM information_schema.constraint_column_usage
WHERE table_schema <> 'pg_catalog' ORDER BY 5;
SELECT constraint_name FROM information_schema.constraint_column_usage WHERE constraint_schema = 'shop' AND table_name = 'customers';
