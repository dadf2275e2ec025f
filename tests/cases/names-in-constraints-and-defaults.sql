-- Names in foreign keys, defaults and renames mean the objects that they mean in PostgreSQL.
CREATE TABLE t (id int PRIMARY KEY);
CREATE SCHEMA s;
CREATE TABLE s.t (id int PRIMARY KEY CONSTRAINT a REFERENCES t);
INSERT INTO s.t VALUES (1);
ALTER TABLE s.t ADD CONSTRAINT b FOREIGN KEY (id) REFERENCES t, ADD CONSTRAINT c FOREIGN KEY (id) REFERENCES s.t;
CREATE SCHEMA first;
SET search_path = first, public;
CREATE TABLE t (id int PRIMARY KEY CONSTRAINT d REFERENCES t);
RESET search_path;
SELECT conname, confrelid::regclass FROM pg_constraint WHERE contype = 'f' ORDER BY 1;
CREATE SEQUENCE q;
CREATE SEQUENCE "Q" START 100;
CREATE SEQUENCE q2 START 200;
CREATE FUNCTION my_nextval(text) RETURNS bigint LANGUAGE sql AS 'SELECT -1::bigint';
CREATE TABLE numbered (a bigint DEFAULT my_nextval('q'), b bigint DEFAULT nextval('Q'), c bigint DEFAULT pg_catalog.nextval('public."Q"'::regclass));
INSERT INTO numbered DEFAULT VALUES RETURNING *;
CREATE TABLE computed (a bigint DEFAULT nextval('q'::text || '2'));
INSERT INTO computed DEFAULT VALUES RETURNING *;
