-- The elements of CREATE SCHEMA belong to the owner of the schema, and are created with that role's privileges.
CREATE ROLE shop_owner;
CREATE TABLE hidden (id int PRIMARY KEY);
BEGIN;
CREATE SCHEMA shop AUTHORIZATION shop_owner CREATE VIEW listed AS SELECT * FROM items CREATE TABLE items (id serial PRIMARY KEY);
SELECT current_user = session_user, current_setting('role');
COMMIT;
SELECT relname, relowner::regrole FROM pg_class WHERE relnamespace = 'shop'::regnamespace ORDER BY 1;
CREATE SCHEMA spy AUTHORIZATION shop_owner CREATE TABLE t (id int REFERENCES hidden);
SELECT current_user = session_user, to_regnamespace('spy') IS NULL;
SET ROLE shop_owner;
CREATE SCHEMA other AUTHORIZATION postgres CREATE TABLE t (id int);
RESET ROLE;
DROP OWNED BY shop_owner;
DROP ROLE shop_owner;
