-- What the catalogs say about check constraints, domains and types, and how the reg types read names.
CREATE DOMAIN positive AS int CONSTRAINT above_zero CHECK (VALUE > 0);
CREATE TABLE stock (amount int CONSTRAINT in_stock CHECK (amount >= 0));
ALTER TABLE stock ADD CONSTRAINT bounded CHECK (amount < 100) NOT VALID;
SELECT conname, pg_get_expr(conbin, conrelid), pg_get_constraintdef(oid) FROM pg_constraint
WHERE conname IN ('above_zero', 'in_stock', 'bounded') ORDER BY 1;
CREATE DOMAIN code AS varchar(8);
CREATE TABLE articles (own varchar(8), single code, several code[]);
SELECT attname, atttypmod, format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'articles'::regclass AND attnum > 0 ORDER BY attnum;
-- A type is hidden by another type earlier in the search path, and not by a sequence.
CREATE SCHEMA tenant;
CREATE TYPE public.status AS ENUM ('open');
CREATE TYPE tenant.status AS ENUM ('closed');
CREATE DOMAIN tenant.stock AS int;
CREATE SEQUENCE tenant.code;
SET search_path = tenant, public;
SELECT n.nspname, t.typname, pg_type_is_visible(t.oid), format_type(t.oid, NULL), format_type(t.typarray, NULL)
FROM pg_type t JOIN pg_namespace n ON n.oid = t.typnamespace WHERE t.typname IN ('status', 'stock', 'code') ORDER BY 1, 2;
RESET search_path;
SELECT to_regclass('stock'::regclass::oid::text), to_regtype('23'), to_regclass(''), to_regclass('a..b'), to_regclass('"stock');
SELECT to_regprocedure('refund(no_such_type)') IS NULL, to_regprocedure('refund') IS NULL, to_regoperator('=(int4,no_such_type)') IS NULL;
SELECT 'refund(no_such_type)'::regprocedure;
SELECT 'public.vector(3)'::regtype, to_regtype('pg_catalog.varchar(3)[]'), to_regtype('public.no_such_type(3)');
SELECT 'round(numeric(10,2), int)'::regprocedure, to_regprocedure('refund(numeric(10,2))') IS NULL;
