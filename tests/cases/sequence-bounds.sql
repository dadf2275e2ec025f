-- The default bounds of a sequence follow its type and its direction.
CREATE SEQUENCE widened AS smallint MINVALUE -32768;
ALTER SEQUENCE widened AS int;
CREATE SEQUENCE falling INCREMENT -1 MINVALUE -10 MAXVALUE 5;
ALTER SEQUENCE falling NO MINVALUE;
CREATE SEQUENCE turned MINVALUE -10 MAXVALUE 5;
ALTER SEQUENCE turned NO MAXVALUE NO MINVALUE INCREMENT -1 AS smallint;
SELECT sequencename, min_value, max_value FROM pg_sequences WHERE schemaname = 'public' ORDER BY 1;
SELECT radians(5e-324::float8);
