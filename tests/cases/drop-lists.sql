-- A DROP that names a schema or a routine twice, and a schema that holds the sequence of another schema's identity column.
CREATE SCHEMA a;
DROP SCHEMA a, a;
SELECT count(*) FROM pg_namespace WHERE nspname = 'a';

-- The second name must not reach the function further along the search path.
CREATE SCHEMA a;
CREATE FUNCTION a.f(int) RETURNS text LANGUAGE sql AS $$SELECT 'a'$$;
CREATE FUNCTION public.f(int) RETURNS text LANGUAGE sql AS $$SELECT 'public'$$;
SET search_path = a, public;
DROP FUNCTION a.f(int), f(int4);
SELECT f(1);
RESET search_path;

-- PostgreSQL refuses the move and Quiver the drop, so only the outcome is compared.
CREATE TABLE t (id int GENERATED ALWAYS AS IDENTITY);
DO $$
BEGIN
    ALTER SEQUENCE t_id_seq SET SCHEMA a;
    DROP SCHEMA a CASCADE;
EXCEPTION WHEN feature_not_supported OR dependent_objects_still_exist THEN NULL;
END $$;
INSERT INTO t DEFAULT VALUES RETURNING id;
CREATE TABLE a.u (id int GENERATED ALWAYS AS IDENTITY);
DROP SCHEMA a CASCADE;
SELECT to_regclass('a.u_id_seq') IS NULL;
