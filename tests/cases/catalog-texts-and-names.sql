-- What the catalogs say about check constraints, domains and types, and how the reg types read names.
CREATE DOMAIN positive AS int CONSTRAINT above_zero CHECK (VALUE > 0);
CREATE TABLE stock (amount int CONSTRAINT in_stock CHECK (amount >= 0));
ALTER TABLE stock ADD CONSTRAINT bounded CHECK (amount < 100) NOT VALID;
SELECT conname, pg_get_expr(conbin, conrelid), pg_get_constraintdef(oid) FROM pg_constraint
WHERE conname IN ('above_zero', 'in_stock', 'bounded') ORDER BY 1;
CREATE DOMAIN code AS varchar(8);
CREATE TABLE articles (own varchar(8), single code, several code[]);
SELECT attname, atttypmod, format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'articles'::regclass AND attnum > 0 ORDER BY attnum;
