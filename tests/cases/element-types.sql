-- The item types of arrays, and the collations, as the standard's views show them.
CREATE TYPE mood AS ENUM ('happy');
CREATE TYPE pair AS (a int, b text[]);
CREATE DOMAIN numbers AS bigint[];
CREATE TABLE t (id int, tags varchar(5)[] COLLATE "C", moods mood[], grid int[][], n numbers);
CREATE VIEW v AS SELECT id, moods FROM t;
CREATE FUNCTION f(a int, b mood[]) RETURNS date[] LANGUAGE sql AS 'SELECT NULL::date[]';
SELECT regexp_replace(object_name, '_\d+$', ''), object_type, collection_type_identifier, data_type, collation_name, udt_schema, udt_name, dtd_identifier
    FROM information_schema.element_types WHERE object_schema = 'public' AND object_name ~ '^(t|v|pair|numbers|f_\d+)$' ORDER BY 1, 3;
SELECT c.column_name, c.data_type, e.data_type FROM information_schema.columns c LEFT JOIN information_schema.element_types e
    ON (c.table_catalog, c.table_schema, c.table_name, 'TABLE', c.dtd_identifier)
        = (e.object_catalog, e.object_schema, e.object_name, e.object_type, e.collection_type_identifier)
    WHERE c.table_name = 'v' ORDER BY c.ordinal_position;
CREATE COLLATION bytes FROM "C";
SELECT collation_schema, collation_name, pad_attribute FROM information_schema.collations WHERE collation_name IN ('bytes', 'POSIX') ORDER BY 1;
SELECT count(*) FROM information_schema.foreign_table_options;
