-- NULL resets a setting in set_config(), and makes current_setting() and setval() return NULL.
SET statement_timeout = '1h';
SET search_path = pg_catalog;
SET app.tenant = 'a';
BEGIN;
SELECT set_config('statement_timeout', NULL, true);
COMMIT;
SHOW statement_timeout;
SELECT set_config('search_path', NULL, false);
SELECT set_config('app.tenant', NULL, false) = '';
SELECT set_config('role', NULL, false);
SELECT set_config('nonsense', NULL, false);
SELECT current_setting('work_mem', NULL::boolean) IS NULL;
CREATE SEQUENCE s;
SELECT setval('s', 50, NULL::boolean) IS NULL;
SELECT nextval('s');
CREATE TABLE t (id int);
SELECT setval(pg_get_serial_sequence('t', 'id'), 5) IS NULL;
