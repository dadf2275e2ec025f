-- Rows that are older than a column have its default, whatever its type.
CREATE TABLE t (id int PRIMARY KEY);
INSERT INTO t VALUES (1);
VACUUM t;
INSERT INTO t VALUES (2);
ALTER TABLE t ADD n int DEFAULT 7, ADD took interval NOT NULL DEFAULT '5 min', ADD until timestamptz DEFAULT 'infinity';
ALTER TABLE t ADD tags text[] DEFAULT '{a,"b c",NULL,"NULL",""}';
ALTER TABLE t ADD names varchar(3)[] DEFAULT '{"a,b"}';
ALTER TABLE t ADD ids uuid[] DEFAULT '{a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11}';
ALTER TABLE t ADD day date DEFAULT '0044-03-15 BC', ADD at time DEFAULT '24:00', ADD plain date DEFAULT '2024-02-29';
SELECT * FROM t ORDER BY id;
