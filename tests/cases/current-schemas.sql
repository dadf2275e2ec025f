-- current_schemas() lists each schema once, and the temporary schema under its name in pg_namespace.
SET search_path = public, missing, public, pg_temp;
SELECT current_schemas(false), current_schemas(true);
SET search_path = pg_temp, public;
SELECT current_schema() ~ '^pg_temp_\d+$';
CREATE TABLE scratch (a int);
SELECT nspname = current_schema() FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE relname = 'scratch';
SET search_path = public, pg_temp;
SELECT regexp_replace(current_schemas(true)::text, '\d+', 'N');
SET search_path = public;
SELECT current_schemas(false), regexp_replace(current_schemas(true)::text, '\d+', 'N');
