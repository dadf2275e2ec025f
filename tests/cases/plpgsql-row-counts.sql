-- EXECUTE … INTO runs its statement to the end and counts all rows. Loops and cursors leave ROW_COUNT unchanged.
CREATE TABLE t (a int);
INSERT INTO t SELECT generate_series(1, 5);
CREATE FUNCTION counts() RETURNS SETOF text LANGUAGE plpgsql AS $$
DECLARE n int; v int; r record; c refcursor; k CURSOR FOR SELECT * FROM t;
BEGIN
  EXECUTE 'SELECT a FROM t ORDER BY a' INTO v;
  GET DIAGNOSTICS n = ROW_COUNT; RETURN NEXT format('select %s %s', n, v);
  EXECUTE 'SELECT a FROM t WHERE a > $1' INTO v USING 5;
  GET DIAGNOSTICS n = ROW_COUNT; RETURN NEXT format('none %s %s', n, v);
  EXECUTE 'UPDATE t SET a = a RETURNING 7' INTO v;
  GET DIAGNOSTICS n = ROW_COUNT; RETURN NEXT format('update %s %s', n, v);
  SELECT a INTO v FROM t ORDER BY a;
  GET DIAGNOSTICS n = ROW_COUNT; RETURN NEXT format('static %s %s', n, v);
  UPDATE t SET a = a WHERE a < 4;
  OPEN c FOR SELECT * FROM t;
  FOR r IN k LOOP END LOOP;
  FOR r IN EXECUTE 'SELECT * FROM t' LOOP END LOOP;
  FOR v IN SELECT a FROM t WHERE a > 5 LOOP END LOOP;
  GET DIAGNOSTICS n = ROW_COUNT; RETURN NEXT format('loops %s %s', n, v);
END $$;
SELECT * FROM counts();
CREATE SEQUENCE s;
DO $$ DECLARE v bigint; BEGIN EXECUTE 'SELECT nextval(''s'') FROM generate_series(1, 20000)' INTO v; END $$;
SELECT last_value FROM s;
