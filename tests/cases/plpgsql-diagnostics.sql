CREATE FUNCTION lines(grid anyarray) RETURNS SETOF text LANGUAGE plpgsql AS $$
DECLARE line int[]; BEGIN FOREACH line SLICE 1 IN ARRAY grid LOOP RETURN NEXT line || 0; END LOOP; END $$;
SELECT lines(ARRAY[[1, 2, 3], [4, NULL, 6]]); SELECT lines(ARRAY[7]); SELECT lines('{}'::int[]);
DO $$ DECLARE plane text[][]; seen text = ''; BEGIN
  FOREACH plane SLICE 2 IN ARRAY ARRAY[[['a'], ['b']], [['c'], ['d']]] LOOP seen = seen || plane[2][1]; END LOOP; ASSERT seen = 'bd'; END $$;
DO $$ DECLARE n int; total int = 0; BEGIN FOREACH n IN ARRAY ARRAY[[1, 2], [3, 4]] LOOP total = total + n; END LOOP; ASSERT total = 10; END $$;
DO $$ DECLARE n int; BEGIN FOREACH n SLICE 1 IN ARRAY ARRAY[1] LOOP END LOOP; END $$;
CREATE FUNCTION callee(int) RETURNS text LANGUAGE plpgsql AS $$ DECLARE stack text; own oid; BEGIN
  GET DIAGNOSTICS stack = PG_CONTEXT, own = PG_ROUTINE_OID; RETURN own::regproc || ': ' || stack; END $$;
CREATE FUNCTION caller() RETURNS text LANGUAGE plpgsql AS $$ BEGIN
  PERFORM 1;
  RETURN callee(1); END $$;
SELECT regexp_replace(caller(), ' at [A-Z ]+', '', 'g');
DO $$ DECLARE t text; BEGIN RAISE 'bad' USING DATATYPE = 'colour';
  EXCEPTION WHEN raise_exception THEN GET STACKED DIAGNOSTICS t = PG_DATATYPE_NAME; ASSERT t = 'colour'; END $$;
SET plpgsql.extra_errors = 'too_many_rows, shadowed_variables';
DO $$ DECLARE n int; BEGIN SELECT unnest(ARRAY[1, 2]) INTO n; END $$;
DO $$ DECLARE n int; BEGIN SELECT 1, 2 INTO n; END $$;
CREATE FUNCTION hides(n int) RETURNS int LANGUAGE plpgsql AS $$ DECLARE n int; BEGIN RETURN n; END $$;
SET plpgsql.extra_errors = 'all';
DO $$ DECLARE n int; BEGIN SELECT 1, 2 INTO n; END $$;
DO $$ DECLARE r record; BEGIN SELECT 1, 2 INTO r; END $$;
