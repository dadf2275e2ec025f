-- The calls of a function for many rows may run together. Their results and errors must stay the same.
CREATE TYPE mood AS ENUM ('low', 'high');
CREATE TYPE pair AS (n int, label text);
CREATE TABLE items (id int PRIMARY KEY, owner int, price numeric(8, 2), name varchar(20), tags text[], mood mood, meta jsonb, day date);
INSERT INTO items SELECT g, nullif(g % 700, 3), g % 97 / 4.0, 'Item ' || g, ARRAY['t' || g % 5, 't' || g % 7],
  CASE WHEN g % 3 = 0 THEN 'low' ELSE 'high' END::mood, jsonb_build_object('n', g % 11), date '2020-01-01' + g % 50
FROM generate_series(1, 1000) g;
CREATE INDEX ON items (owner);
CREATE TABLE calls AS SELECT nullif(g, 500) AS x FROM generate_series(-20, 1200) g
WHERE g < 40 OR g % 10 = 0 OR g % 100 = 1 OR g = 777;
CREATE FUNCTION owned(x int) RETURNS bigint STABLE LANGUAGE sql AS 'SELECT count(*) FROM items WHERE owner = x';
CREATE FUNCTION dearest(int) RETURNS numeric LANGUAGE sql AS 'SELECT price FROM items WHERE owner = $1 ORDER BY price DESC -- the first row
';
CREATE FUNCTION any_id(x int) RETURNS int STABLE LANGUAGE sql AS 'SELECT id FROM items WHERE owner = x';
CREATE FUNCTION first_id(x int) RETURNS int STABLE LANGUAGE sql AS 'SELECT id FROM items WHERE owner = x LIMIT 1';
CREATE FUNCTION last_of_two(x int) RETURNS int STABLE LANGUAGE sql AS 'SELECT id FROM items WHERE owner = x ORDER BY id DESC LIMIT 2';
CREATE FUNCTION whole(x int) RETURNS items STABLE STRICT LANGUAGE sql AS 'SELECT * FROM items WHERE id = x';
CREATE FUNCTION outputs(x int, OUT a text, OUT b text) STABLE LANGUAGE sql AS $$ SELECT 'x', name::text FROM items WHERE id = x $$;
SELECT md5(string_agg(concat_ws('|', x, owned(x), dearest(x), any_id(x), first_id(x), last_of_two(x), whole(x), outputs(x)), ',' ORDER BY x)) FROM calls;
-- An aggregate of nothing but arguments belongs to the function's query.
CREATE FUNCTION times(x int) RETURNS bigint STABLE LANGUAGE sql AS 'SELECT sum(x) FROM items WHERE owner = x';
CREATE FUNCTION inner_times(x int) RETURNS bigint STABLE LANGUAGE sql AS 'SELECT (SELECT sum(x) FROM generate_series(1, 3))';
CREATE FUNCTION grouped(x int) RETURNS bigint STABLE LANGUAGE sql AS 'SELECT count(*) + x FROM items WHERE owner = x GROUP BY x HAVING x > 9';
CREATE FUNCTION skipping(x int) RETURNS int STABLE LANGUAGE sql AS 'SELECT id FROM items WHERE owner = 5 ORDER BY id OFFSET abs(x) % 3';
CREATE FUNCTION shadowed(id int) RETURNS int STABLE LANGUAGE sql AS 'SELECT max(id) + shadowed.id FROM items body WHERE owner = shadowed.id';
CREATE FUNCTION united(x int) RETURNS int STABLE LANGUAGE sql AS 'SELECT id FROM items WHERE owner = x UNION SELECT -x ORDER BY 1 DESC';
CREATE FUNCTION halvings(x int) RETURNS bigint IMMUTABLE LANGUAGE sql AS
  'WITH RECURSIVE t(i) AS (SELECT x UNION ALL SELECT i / 2 FROM t WHERE i > 1) SELECT count(*) FROM t';
SELECT md5(string_agg(concat_ws('|', x, times(x), inner_times(x), grouped(x), skipping(x), shadowed(x), united(x), halvings(x)), ',' ORDER BY x)) FROM calls;
-- Arguments of other types.
CREATE FUNCTION similar_to(item items) RETURNS bigint STABLE LANGUAGE sql AS
  'SELECT count(*) FROM items WHERE owner = item.owner AND mood = item.mood AND item IS NOT NULL';
CREATE FUNCTION matching(p pair, wanted text[], doc jsonb, most numeric, since date) RETURNS text STABLE LANGUAGE sql AS
  $$ SELECT string_agg(name || p.label || most, ',' ORDER BY id) FROM items WHERE owner = p.n AND tags && wanted AND meta @> doc AND price <= most AND day >= since $$;
CREATE FUNCTION sorted(anyarray) RETURNS anyarray IMMUTABLE LANGUAGE sql AS 'SELECT ARRAY(SELECT unnest($1) ORDER BY 1)';
SELECT md5(string_agg(concat_ws('|', id, similar_to(items), matching((owner, '!'), tags, meta, price * 1.5, '2020-01-09'), sorted(tags),
  sorted(ARRAY[[id % 4, 2], [owner, 1]]), sorted(ARRAY[mood, 'low']), sorted(ARRAY[price, id / 100.0])), ',' ORDER BY id)) FROM items;
-- PL/pgSQL: FOUND, ROW_COUNT, STRICT, a changed argument, and a query that runs twice.
CREATE FUNCTION described(x int) RETURNS text LANGUAGE plpgsql AS $$
DECLARE item record; n int;
BEGIN
  SELECT * INTO item FROM items WHERE id = x;
  GET DIAGNOSTICS n = ROW_COUNT;
  RETURN concat(FOUND, n, item.name, item IS NULL);
END $$;
CREATE FUNCTION only_item(x int) RETURNS text STABLE LANGUAGE plpgsql AS $$
DECLARE found_name text;
BEGIN
  SELECT name INTO STRICT found_name FROM items WHERE owner = x;
  RETURN found_name;
EXCEPTION WHEN no_data_found OR too_many_rows THEN RETURN SQLSTATE;
END $$;
CREATE FUNCTION walked(x int) RETURNS int STABLE LANGUAGE plpgsql AS $$
BEGIN
  IF x % 5 = 0 THEN x := x + 1; END IF;
  FOR turn IN 1..2 LOOP
    IF EXISTS (SELECT FROM items WHERE id = x) THEN x := (SELECT owner + 1 FROM items WHERE id = x); END IF;
  END LOOP;
  RETURN x;
END $$;
SELECT md5(string_agg(concat_ws('|', x, described(x), only_item(x), walked(x)), ',' ORDER BY x)) FROM calls;
-- A query fails only in the calls that reach it.
CREATE FUNCTION ratio(x int) RETURNS int STABLE LANGUAGE plpgsql AS $$
BEGIN
  IF x = 900 THEN RETURN -1; END IF;
  RETURN (SELECT id * 1000 / (x - 900) FROM items WHERE id = x);
END $$;
SELECT sum(ratio(x)) FROM calls;
CREATE FUNCTION failing(x int) RETURNS int STABLE LANGUAGE sql AS 'SELECT id / (x - 900) FROM items WHERE id = x';
SELECT sum(failing(x)) FROM calls;
CREATE FUNCTION several(x int) RETURNS int STABLE LANGUAGE sql AS 'SELECT (SELECT id FROM items WHERE owner = 1201 - x)';
SELECT sum(several(x)) FROM calls;
-- Each call of a function that writes sees the earlier ones.
CREATE TABLE seen (x int PRIMARY KEY);
CREATE FUNCTION visit(key int) RETURNS bool LANGUAGE plpgsql AS $$
BEGIN
  IF EXISTS (SELECT FROM seen WHERE x = key) THEN RETURN false; END IF;
  INSERT INTO seen VALUES (key);
  RETURN true;
END $$;
SELECT count(*) FILTER (WHERE visit(x / 40)) FROM calls WHERE x IS NOT NULL;
-- A trigger that looks up a row.
CREATE TABLE sales (item int, price numeric);
CREATE FUNCTION priced() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  SELECT price INTO NEW.price FROM items WHERE id = NEW.item;
  RETURN NEW;
END $$;
CREATE TRIGGER priced BEFORE INSERT ON sales FOR EACH ROW EXECUTE FUNCTION priced();
INSERT INTO sales SELECT x FROM calls;
SELECT count(price), sum(price * item) FROM sales;
-- The next statement sees the transaction's changes.
BEGIN;
DELETE FROM items WHERE id % 2 = 0;
SELECT sum(owned(x) * x), sum(dearest(x)) FROM calls;
ROLLBACK;
SELECT sum(owned(x) * x), sum(dearest(x)) FROM calls;
-- Calls take different branches, and meet again.
CREATE DOMAIN small AS int CHECK (VALUE < 2000);
CREATE FUNCTION graded(x int, label text) RETURNS text IMMUTABLE STRICT LANGUAGE plpgsql AS $$
DECLARE grade varchar(9) := 'none'; share numeric(6, 2) NOT NULL := x / 7.0; kept small := x; p pair;
BEGIN
  IF x % 3 = 0 THEN
    grade := 'third';
    IF x % 2 = 0 THEN RETURN upper(label) || grade; END IF;
    p.n := x;
  ELSIF nullif(x % 5, 0) > 2 THEN
    DECLARE x text := label || '!'; BEGIN label := x; END;
  ELSE
    share := share * 2;
    p := (x, label);
  END IF;
  p.label := coalesce(p.label, '') || '?';
  CASE x % 4 WHEN 0, 1 THEN kept := kept + 1; WHEN 2 THEN kept := NULL; ELSE NULL; END CASE;
  IF x % 100 = 1 THEN FOR turn IN 1..3 LOOP label := label || turn; END LOOP; END IF;
  RETURN concat_ws(' ', grade, share, kept, label, p);
END $$;
CREATE FUNCTION chained(x int) RETURNS text LANGUAGE plpgsql AS $$
DECLARE item items; other int; vague record;
BEGIN
  SELECT * INTO item FROM items WHERE id = x;
  IF NOT FOUND THEN RETURN 'missing'; END IF;
  SELECT max(id), min(name) INTO other, item.name FROM items WHERE owner = item.owner + 1;
  SELECT meta, tags, gen_id INTO vague FROM items, LATERAL (SELECT id + 1 AS gen_id) s WHERE id = -other;
  RETURN concat(item, other, FOUND, vague, graded(other, item.name), (SELECT count(*) FROM items));
END $$;
CREATE FUNCTION as_number(t text) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$
BEGIN RETURN t::int; EXCEPTION WHEN invalid_text_representation THEN RETURN -1; END $$;
SELECT md5(string_agg(concat_ws('|', x, graded(x, 'n' || x), chained(x), as_number(replace(x::text, '777', '?'))), ',' ORDER BY x)) FROM calls;
SELECT count(graded(x * 2, 'n')) FROM calls;
CREATE FUNCTION checked(x int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$
DECLARE own int NOT NULL := 0;
BEGIN
  IF x = 1100 THEN RAISE EXCEPTION 'too large' USING ERRCODE = '22023'; END IF;
  CASE WHEN x <> 1110 OR x IS NULL THEN own := x; END CASE;
  IF x <> 1120 THEN RETURN own; END IF;
END $$;
SELECT sum(checked(x)) FROM calls WHERE x < 1100;
SELECT sum(checked(x)) FROM calls WHERE x < 1100 OR x IS NULL;
SELECT sum(checked(x)) FROM calls WHERE x < 1105;
SELECT sum(checked(x)) FROM calls WHERE x <> 1100 AND x < 1115;
SELECT sum(checked(x)) FROM calls WHERE x NOT IN (1100, 1110);
-- A trigger changes some rows, and skips others.
CREATE FUNCTION tidied() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  IF NEW.item % 10 = 0 THEN RETURN NULL; END IF;
  IF TG_OP = 'UPDATE' AND NEW.price IS DISTINCT FROM OLD.price THEN NEW.item := -OLD.item; END IF;
  NEW.price := round(NEW.price, 1);
  RETURN NEW;
END $$;
CREATE TRIGGER tidied BEFORE INSERT OR UPDATE ON sales FOR EACH ROW WHEN (NEW.item % 7 > 0) EXECUTE FUNCTION tidied();
INSERT INTO sales SELECT x FROM calls;
UPDATE sales SET price = price + item % 2;
SELECT count(*), count(price), sum(price * item) FROM sales;
-- A call that returns early does not run the endless query after it.
CREATE FUNCTION guarded(x int) RETURNS bigint STABLE LANGUAGE plpgsql AS $$
BEGIN
  IF x < 1 THEN RETURN 0; END IF;
  RETURN (WITH RECURSIVE t(i) AS (SELECT x UNION ALL SELECT i / 8 FROM t WHERE i NOT BETWEEN 1 AND 7) SELECT count(*) FROM t);
END $$;
SELECT sum(guarded(x)) FROM calls;
-- The error of an earlier call comes before an endless nested call or query of a later one.
CREATE FUNCTION spun(x int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN WHILE x = 612 LOOP END LOOP; RETURN x; END';
CREATE FUNCTION divided(x int) RETURNS int LANGUAGE plpgsql AS $$
BEGIN
  IF x = 1502 THEN RETURN (WITH RECURSIVE t(i) AS (SELECT x UNION ALL SELECT i FROM t) SELECT count(*) FROM t); END IF;
  x := spun(x);
  RETURN 1 / (x - 610) + 1 / (x - 1500);
END $$;
SELECT sum(divided(x)) FROM generate_series(1, 1000) x;
SELECT sum(divided(x)) FROM generate_series(1000, 2000) x;
-- Effects that the body does not name happen once, and in the order of the calls.
CREATE SEQUENCE ticks;
CREATE FUNCTION tick(a int, b int) RETURNS bigint STABLE LANGUAGE plpgsql AS $$ BEGIN RETURN nextval('ticks'); END $$;
CREATE OPERATOR ### (LEFTARG = int, RIGHTARG = int, FUNCTION = tick);
CREATE DOMAIN ticking AS int CHECK (nextval('ticks') > 0);
CREATE FUNCTION by_operator(x int) RETURNS bigint LANGUAGE plpgsql AS 'DECLARE a bigint := x ### 1; BEGIN RETURN (x ### 2) - a; END';
CREATE FUNCTION by_domain(x int) RETURNS int LANGUAGE plpgsql AS 'DECLARE v ticking := 0; BEGIN v := x; RETURN v; END';
SELECT max(by_operator(x)) FROM generate_series(1, 500) x;
SELECT sum(by_domain(x)) FROM generate_series(1, 500) x;
SELECT last_value FROM ticks;
CREATE FUNCTION opened(x int) RETURNS refcursor STABLE LANGUAGE plpgsql AS $$
DECLARE own refcursor := 'c' || x; BEGIN OPEN own FOR SELECT 1; RETURN own; END $$;
CREATE FUNCTION closed(x int) RETURNS int LANGUAGE plpgsql AS 'DECLARE own refcursor := opened(x); BEGIN CLOSE own; RETURN 1; END';
SELECT sum(closed(x)) FROM generate_series(1, 500) x;
-- A handler does not notice that its function is called by others that run together.
CREATE FUNCTION fetched(x int) RETURNS int STABLE LANGUAGE plpgsql AS $$
DECLARE own CURSOR FOR SELECT x; value int;
BEGIN OPEN own; FETCH own INTO value; CLOSE own; RETURN value; EXCEPTION WHEN OTHERS OR query_canceled THEN RETURN -1; END $$;
CREATE FUNCTION passed(x int) RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN fetched(x) + 0; END';
CREATE FUNCTION passed_again(x int) RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN passed(x) + 0; END';
SELECT sum(passed(x)), sum(passed_again(x + 1000)) FROM generate_series(1, 500) x;
