-- The owner of a schema may drop the materialized views in it, and needs no privilege on a table that its new table hides.
CREATE ROLE case_schema_owner;
CREATE SCHEMA s AUTHORIZATION case_schema_owner;
CREATE MATERIALIZED VIEW s.m AS SELECT 1 AS a;
CREATE MATERIALIZED VIEW public.n AS SELECT 1 AS a;
CREATE TABLE public.t (id int PRIMARY KEY);
SET ROLE case_schema_owner;
DROP MATERIALIZED VIEW s.m;
DROP MATERIALIZED VIEW public.n;
SET search_path = public, s;
CREATE TABLE s.t (id int PRIMARY KEY, p int REFERENCES t);
SET search_path = s, public;
CREATE TABLE t (id int PRIMARY KEY, p int REFERENCES public.t);
CREATE TABLE t (id int PRIMARY KEY, p int REFERENCES t);
INSERT INTO t VALUES (1, 1) RETURNING id;
RESET ROLE;
DROP SCHEMA s CASCADE;
DROP ROLE case_schema_owner;
