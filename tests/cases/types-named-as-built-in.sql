-- With its schema, the name of a user's type does not mean the built-in type of that name.
CREATE SCHEMA billing;
CREATE TYPE billing."interval" AS ENUM ('day', 'month');
CREATE DOMAIN public.name AS varchar(200);
CREATE DOMAIN billing.text AS pg_catalog.text CHECK (VALUE <> '');
CREATE TABLE plan (
    period billing."interval" DEFAULT 'month' CHECK (period <> 'day' OR title IS NOT NULL), title public.name, note billing.text,
    length interval, periods billing."interval"[]
);
INSERT INTO plan VALUES ('day', repeat('x', 100), 'n', '1 day', '{day}') RETURNING period, length(title), length, periods;
INSERT INTO plan DEFAULT VALUES RETURNING period;
INSERT INTO plan (note) VALUES ('');
INSERT INTO plan (period) VALUES ('1 day');
SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'plan'::regclass AND attnum > 0 ORDER BY attnum;
CREATE VIEW monthly AS SELECT period FROM plan WHERE period = 'month'::billing."interval";
CREATE FUNCTION next_period(p billing."interval") RETURNS billing."interval" LANGUAGE sql RETURN 'month'::billing."interval";
SELECT next_period('day'), * FROM monthly;
SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adrelid = 'plan'::regclass;
DROP TYPE billing."interval";
ALTER TYPE billing."interval" RENAME TO period;
SELECT next_period('day'), * FROM monthly;
