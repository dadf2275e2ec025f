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
