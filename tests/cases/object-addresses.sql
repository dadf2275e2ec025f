-- Tools that keep descriptions of objects store their addresses, which survive a dump where oids do not.
CREATE SCHEMA "My schema";
CREATE TYPE "My schema".mood AS ENUM ('calm');
CREATE TABLE "My schema".t (id serial PRIMARY KEY, "Name" text);
CREATE VIEW v AS SELECT 1 AS one;
CREATE FUNCTION f(int, text, "My schema".mood[], timestamptz) RETURNS int LANGUAGE sql RETURN 1;
CREATE PROCEDURE p() LANGUAGE sql AS 'SELECT 1';
CREATE TABLE objects (place int, class regclass, id oid, part int);
INSERT INTO objects VALUES (1, 'pg_class', '"My schema".t'::regclass, 0), (2, 'pg_class', '"My schema".t'::regclass, 2),
  (3, 'pg_class', 'v'::regclass, 0), (4, 'pg_class', '"My schema".t_pkey'::regclass, 0), (5, 'pg_proc', 'f'::regproc, 0),
  (6, 'pg_proc', 'p'::regproc, 0), (7, 'pg_type', '"My schema".mood'::regtype, 0), (8, 'pg_type', 'int8[]'::regtype, 0),
  (9, 'pg_namespace', '"My schema"'::regnamespace, 0);
SELECT a.*, (o.class, o.id, o.part) = (b.classid::regclass, b.objid, b.objsubid)
FROM objects o, pg_identify_object_as_address(class, id, part) a, pg_get_object_address(a.type, a.object_names, a.object_args) b
ORDER BY place;
SELECT * FROM pg_identify_object_as_address('pg_class'::regclass, 'v'::regclass, 1);
SELECT * FROM pg_identify_object_as_address('pg_class'::regclass, 0, 0);
SELECT * FROM pg_get_object_address('table', '{v}', '{}');
SELECT * FROM pg_get_object_address('table', '{absent}', '{}');
SELECT * FROM pg_get_object_address('table column', '{My schema,t,absent}', '{}');
SELECT * FROM pg_get_object_address('function', '{f}', '{int}');
SELECT * FROM pg_get_object_address('table', '{}', '{}');
SELECT pg_catalog.like('a $chunk'::text, '%$chunk%'), notlike('a', 'b');
SELECT pid = pg_backend_pid(), datid IS NOT NULL, state FROM pg_stat_get_activity(pg_backend_pid());
SELECT count(*) FROM pg_stat_get_activity(NULL::integer) WHERE pid = pg_backend_pid();
