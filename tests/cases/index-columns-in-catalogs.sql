-- Tools find the columns of an index by slices of indkey, which counts from 0.
CREATE TABLE t (a int UNIQUE, b bool, c uuid UNIQUE NULLS NOT DISTINCT, d smallint, e interval, f text, g bigint[]);
CREATE INDEX t_idx ON t (b, c) INCLUDE (a);
SELECT attname FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = ANY (indkey[0:indnkeyatts - 1])
WHERE indexrelid = 't_idx'::regclass ORDER BY attnum;
SELECT indkey[0:1], indkey[:0], indkey[2:], (indkey::int2[])[0], (indkey::int[])[0:1], (indkey::int2[])[3],
    array_position(indkey, 3::int2), array_position(indkey, 3::int2, 1), array_positions(indkey, '2'),
    array_lower(indkey, 1)
FROM pg_index WHERE indexrelid = 't_idx'::regclass;
SELECT (indkey::int[])[s] FROM pg_index, generate_subscripts(indkey::int[], 1) s WHERE indexrelid = 't_idx'::regclass;
SELECT k[s] FROM (SELECT indkey::int2[] k, generate_subscripts(indkey::int2[], 1) s FROM pg_index WHERE indexrelid = 't_idx'::regclass) z;
SELECT array_position('1 2'::int2vector, 70000), array_position('1 2'::int2vector, 1.4), array_position('23 25'::oidvector, 25::oid);
SELECT array_position('1 2'::int2vector, true);
SELECT array_positions('1 2'::int2vector, 1, 1);
SELECT attnum, attname, pg_get_indexdef(attrelid, attnum, true) FROM pg_attribute WHERE attrelid = 't_idx'::regclass ORDER BY attnum;
SELECT relnatts FROM pg_class WHERE relname = 't_idx';
SELECT string_agg(attalign::text, '' ORDER BY attnum) FROM pg_attribute WHERE attrelid = 't'::regclass AND attnum > 0;
SELECT constraint_name, nulls_distinct FROM information_schema.table_constraints WHERE table_name = 't' ORDER BY 1;
CREATE DOMAIN positive AS int CHECK (VALUE > 0);
SELECT check_clause FROM information_schema.check_constraints WHERE constraint_name = 'positive_check';

-- Functions that audit triggers and monitoring queries call.
CREATE FUNCTION f(int, text[]) RETURNS int LANGUAGE sql AS 'SELECT 1';
SELECT oidvectortypes(proargtypes) FROM pg_proc WHERE proname = 'f';
CREATE SEQUENCE s;
SELECT pg_sequence_last_value('s');
SELECT nextval('s');
SELECT pg_sequence_last_value(oid) FROM pg_class WHERE relname = 's';
SELECT pg_column_size(1), pg_column_size(now()), pg_column_size('abc'::text), pg_column_size('[1,2,3]'::vector), pg_column_size(NULL::int);
SELECT pg_stat_clear_snapshot();
CREATE TABLE audit (query text);
CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO audit VALUES (current_query()); RETURN NULL; END $$;
CREATE TRIGGER audit AFTER INSERT ON t FOR EACH ROW EXECUTE FUNCTION audit();
INSERT INTO t (a, c) VALUES (1, gen_random_uuid());
INSERT INTO t (a, c) VALUES (2, gen_random_uuid());
SELECT format('INSERT INTO t (a, f) VALUES (3, %L)', repeat('x', 2000)) \gexec
SELECT left(query, 50), length(query) FROM audit ORDER BY query;
