-- PL/pgSQL assigns to keys, slices and nested fields of its variables.
CREATE TYPE address AS (zip int, city text);
CREATE TABLE people (id int, home address, meta jsonb);
CREATE FUNCTION parts(int) RETURNS text LANGUAGE plpgsql AS $$
<<outer_block>>
DECLARE
    doc jsonb;
    list jsonb := '[1, 2]';
    person people;
    places address[] := ARRAY[(1, 'a')::address];
    numbers int[] := '{1,2,3,4}';
    grid int[][] := '{{1,2},{3,4}}';
    "Odd Name" jsonb := '{}';
    one $1%TYPE := $1;
    fixed CONSTANT text := 'key';
    same ALIAS FOR fixed;
    place address;
BEGIN
    doc['a'] := '1';
    doc[same]['b'] = to_jsonb(one);
    outer_block.list[0] := '"first"';
    list[3] := to_jsonb(count(*)) FROM people;
    "Odd Name"['x'] := 'null';
    person.home.city := 'Bonn';
    person.meta['seen'] := 'true';
    places[1].zip := 9;
    numbers[2:3] := '{8,9}';
    numbers[5] := one;
    grid[2][1] := 7;
    place := '(5,Ulm)';
    RETURN concat_ws(' ', doc, list, "Odd Name", person, places, numbers, grid, place);
END $$;
SELECT parts(i) FROM generate_series(1, 3) i;

CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    NEW.meta['version'] := to_jsonb(NEW.id);
    NEW.home.city := upper((NEW.home).city);
    RETURN NEW;
END $$;
CREATE TRIGGER stamp BEFORE INSERT ON people FOR EACH ROW EXECUTE FUNCTION stamp();
INSERT INTO people VALUES (1, (1, 'a'), '{"k": 1}'), (2, NULL, NULL) RETURNING *;

CREATE FUNCTION twice(a anyelement) RETURNS anyelement LANGUAGE plpgsql AS $$
DECLARE
    result ALIAS FOR $0;
BEGIN
    result := a + a;
    RETURN result;
END $$;
SELECT twice(2), twice(1.5), twice(interval '1 day');

DO $$ DECLARE doc CONSTANT jsonb := '{}'; BEGIN doc['a'] := '1'; END $$;
DO $$ DECLARE n int; BEGIN n[1] := 1; END $$;
DO $$ DECLARE person people; BEGIN person.home.street := 'x'; END $$;

-- A value without an assignment cast is converted through its text.
DO $$ DECLARE j jsonb := '{}'; n int := 2; a int[] := '{1,2,3}'; BEGIN
    j['count'] := n;
    j['nested']['list'] := '[1]'::text;
    a[1:2] := '{8,9}'::text;
    CREATE TABLE converted AS SELECT j, a;
END $$;
SELECT * FROM converted;
