-- Statements and functions that name a missing object, and the elements of CREATE SCHEMA.
CREATE TABLE notes (id int, body text);
DROP RULE archive ON notes;
DROP RULE archive ON gone;
DROP RULE archive;
DROP CAST (uuid AS date);
DROP PUBLICATION feed;
DROP CONVERSION gone.latin;
DROP OPERATOR CLASS IF EXISTS ids USING gone;
SELECT classid::regclass, objid FROM pg_get_object_address('language', '{sql}', '{}');
SELECT classid::regclass FROM pg_get_object_address('role', '{pg_monitor}', '{}');
SELECT pg_get_object_address('database', '{gone}', '{}');
SELECT pg_get_object_address('extension', '{public,vector}', '{}');
CREATE FUNCTION doubled() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.n := NEW.n * 2; RETURN NEW; END';
CREATE SCHEMA shop CREATE TABLE public.stock (n int);
CREATE SCHEMA shop CREATE TRIGGER twice BEFORE INSERT ON stock FOR EACH ROW EXECUTE FUNCTION doubled() CREATE TABLE stock (n int);
INSERT INTO shop.stock VALUES (2) RETURNING n;
