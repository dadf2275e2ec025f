-- A sequence moves only to a schema in which its name is free.
CREATE SCHEMA s;
CREATE SEQUENCE q;
CREATE TABLE s.q (a int);
ALTER SEQUENCE q SET SCHEMA s;
ALTER TABLE q SET SCHEMA s;
ALTER SEQUENCE q SET SCHEMA public;
DROP TABLE s.q;
ALTER SEQUENCE q SET SCHEMA s;
SELECT nextval('s.q');
