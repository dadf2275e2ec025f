-- The calls of a function for many rows may take the turns of its loops together. Their results and errors must stay the same.
CREATE TYPE pair AS (n int, label text);
CREATE TABLE calls AS SELECT generate_series(1, 1500) AS x UNION ALL SELECT NULL;
CREATE TABLE tree AS SELECT id, nullif(id / 3, 0) AS parent FROM generate_series(1, 1200) id;
ALTER TABLE tree ADD PRIMARY KEY (id);
CREATE FUNCTION base62(n bigint) RETURNS text IMMUTABLE STRICT LANGUAGE plpgsql AS $$
DECLARE digits text := '0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ'; code text := '';
BEGIN
  LOOP
    code := substr(digits, (n % 62)::int + 1, 1) || code;
    n := n / 62;
    EXIT WHEN n = 0;
  END LOOP;
  RETURN code;
END $$;
SELECT md5(string_agg(base62(x::bigint * x * x), ',' ORDER BY x)) FROM calls;
-- Bounds and steps differ, EXIT and CONTINUE cross several loops, and FOUND tells whether there was a turn.
CREATE FUNCTION traced(x int) RETURNS text IMMUTABLE STRICT LANGUAGE plpgsql AS $$
DECLARE trace text := '';
BEGIN
  <<whole>> BEGIN
    <<rows>> FOR i IN REVERSE x % 7 .. 2 BY 1 + x % 2 LOOP
      trace := trace || '/' || i;
      <<whole>> BEGIN EXIT whole WHEN x % 5 = 0; trace := trace || 'b'; END;
      IF x % 3 > 0 THEN
        FOR j IN i .. x % 6 LOOP
          CONTINUE WHEN j = 3;
          CONTINUE rows WHEN (x + j) % 11 = 0;
          EXIT rows WHEN (x + j) % 13 = 0;
          EXIT whole WHEN (x + j) % 17 = 0;
          CASE (x + j) % 19 WHEN 0 THEN RETURN trace || '!'; WHEN 1 THEN EXIT; ELSE trace := trace || j; END CASE;
          j := j + 10;
        END LOOP;
        trace := trace || FOUND;
      END IF;
    END LOOP;
    trace := trace || '.';
  END;
  RETURN trace || FOUND;
END $$;
SELECT md5(string_agg(traced(x), ',' ORDER BY x)) FROM calls;
CREATE FUNCTION folded(numbers int[], pairs pair[], OUT total numeric, OUT labels text, OUT kind text) IMMUTABLE LANGUAGE plpgsql AS $$
DECLARE number int; p pair; label text;
BEGIN
  total := 0;
  FOREACH number IN ARRAY numbers LOOP total := total + coalesce(number, 0.5); END LOOP;
  IF NOT FOUND THEN RETURN; END IF;
  FOREACH p IN ARRAY pairs LOOP labels := concat(labels, p.label, p IS NULL); END LOOP;
  FOREACH number, label IN ARRAY pairs LOOP labels := concat(labels, number, label); END LOOP;
  kind := 'full';
END $$;
SELECT md5(string_agg(folded((ARRAY[x, NULL, -3])[1:x % 4], ARRAY[(x, 'a')::pair, NULL, (NULL, 'c')::pair])::text, ',' ORDER BY x))
FROM calls WHERE x > 0;
SELECT sum((folded(ARRAY[[x, 1], [2, 3]], '{}')).total) FROM calls;
SELECT count(folded(CASE WHEN x <> 900 THEN ARRAY[x] END, '{}')) FROM calls;
-- Each turn runs a query.
CREATE FUNCTION ancestors(node int) RETURNS int[] STABLE LANGUAGE plpgsql AS $$
DECLARE path int[];
BEGIN
  PERFORM FROM tree WHERE id = node;
  IF NOT FOUND THEN RETURN '{}'; END IF;
  WHILE node IS NOT NULL LOOP
    path := path || node;
    SELECT parent INTO node FROM tree WHERE id = node;
  END LOOP;
  ASSERT cardinality(path) < 8;
  RETURN path;
END $$;
SELECT md5(string_agg(ancestors(x)::text, ',' ORDER BY x)) FROM calls;
UPDATE tree SET parent = 1000 WHERE id = 1100;
SELECT count(ancestors(x)) FROM calls;
-- The error of an earlier call comes before an endless loop of later ones.
CREATE FUNCTION stepped(x int, step int) RETURNS int IMMUTABLE STRICT LANGUAGE plpgsql AS $$
DECLARE total int := 0;
BEGIN
  IF x = 700 THEN RAISE EXCEPTION 'stop' USING ERRCODE = '22003'; END IF;
  WHILE x > 700 LOOP END LOOP;
  FOR i IN 2147483640 .. 2147483647 BY step LOOP total := total + i % 10; END LOOP;
  RETURN total;
END $$;
SELECT sum(stepped(x, 1 + x % 9)) FROM calls WHERE x < 700;
SELECT sum(stepped(x, 600 - x)) FROM calls WHERE x < 700;
SELECT sum(stepped(x, 1)) FROM generate_series(1, 1500) x;
-- A few calls have much larger values than the others.
CREATE FUNCTION doubled(x int) RETURNS int IMMUTABLE STRICT LANGUAGE plpgsql AS $$
DECLARE filler text := 'x';
BEGIN
  FOR i IN 1 .. CASE WHEN x BETWEEN 1000 AND 1040 THEN 20 ELSE 2 END LOOP filler := filler || filler; END LOOP;
  RETURN octet_length(filler);
END $$;
SELECT sum(doubled(x)) FROM calls;
-- Loops over queries, and functions that return sets, keep the order of the rows within each call.
UPDATE tree SET parent = 366 WHERE id = 1100;
CREATE INDEX ON tree (parent);
CREATE FUNCTION children(node int) RETURNS text STABLE LANGUAGE plpgsql AS $$
DECLARE child record; one int := -1; twice numeric(6, 1); names text := '';
BEGIN
  FOR child IN SELECT id, id, 'n' || id AS name FROM tree WHERE parent = node ORDER BY name DESC LOOP
    CONTINUE WHEN child.name LIKE '%7';
    FOR one, twice IN SELECT id, id * 2 FROM tree WHERE parent = substr(child.name, 2)::int ORDER BY -id LOOP
      names := names || one || twice;
    END LOOP;
    names := names || child.name || FOUND;
  END LOOP;
  FOR twice IN SELECT * FROM generate_series(3, 1, -1) LOOP EXIT WHEN twice = node % 4; names := names || twice; END LOOP;
  RETURN concat(names, child, one, FOUND);
END $$;
SELECT md5(string_agg(children(x), ',' ORDER BY x)) FROM calls;
CREATE FUNCTION family(node int) RETURNS TABLE (id int, role text) STABLE STRICT LANGUAGE plpgsql AS $$
BEGIN
  RETURN QUERY SELECT t.id, 'child' FROM tree t WHERE t.parent = node ORDER BY t.id DESC;
  IF NOT FOUND AND node % 2 = 0 THEN RETURN; END IF;
  FOR turn IN 1 .. node % 3 LOOP id := turn; role := 'turn'; RETURN NEXT; END LOOP;
  IF node % 50 = 0 THEN GET DIAGNOSTICS id = ROW_COUNT; RETURN NEXT; END IF;
  RETURN QUERY VALUES (0, 'all'), (NULL, NULL);
END $$;
SELECT count(*), md5(string_agg(concat_ws(' ', x, id, role), ',' ORDER BY x, n))
FROM calls LEFT JOIN family(x) WITH ORDINALITY AS f(id, role, n) ON true;
CREATE FUNCTION below(node int) RETURNS SETOF tree LANGUAGE sql AS 'SELECT * FROM tree WHERE parent = node ORDER BY id % 2, id';
CREATE FUNCTION digits(n int) RETURNS SETOF int IMMUTABLE LANGUAGE plpgsql AS $$
BEGIN WHILE n > 0 LOOP RETURN NEXT n % 10; n := n / 10; END LOOP; END $$;
SELECT count(*), sum(x * id * n) FROM calls, below(x) WITH ORDINALITY AS b(id, parent, n);
SELECT count(*), sum(x * digit * n) FROM calls, digits(x) WITH ORDINALITY AS d(digit, n);
SELECT sum(digit) FROM (SELECT digits(x) AS digit FROM calls) d;
SELECT sum(total), count(kind) FROM calls, folded((ARRAY[x, 2])[1:x % 3], '{}') WHERE x > 0;
-- A user-defined aggregate folds many groups together.
CREATE FUNCTION hashed(state bigint, x int) RETURNS bigint IMMUTABLE STRICT LANGUAGE plpgsql AS 'BEGIN RETURN (state * 31 + x) % 1000003; END';
CREATE AGGREGATE hash_of(int) (SFUNC = hashed, STYPE = bigint, INITCOND = '7');
SELECT sum(a), sum(b) FROM (SELECT hash_of(nullif(x, x / 7 * 7) ORDER BY x) AS a, hash_of(DISTINCT x % 4) AS b FROM calls GROUP BY x % 211) g;
