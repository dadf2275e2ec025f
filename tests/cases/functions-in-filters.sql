-- Under ORDER BY … LIMIT, a function in WHERE runs only for the first rows of an index, and once for each of them.
CREATE TABLE doc (id int PRIMARY KEY, org int, day int, title text);
CREATE TABLE member (org int PRIMARY KEY);
INSERT INTO doc SELECT g, g % 20, nullif(g / 7, 3), 'title ' || g FROM generate_series(1, 600) g;
INSERT INTO member VALUES (3), (4);
CREATE INDEX ON doc (day);
VACUUM ANALYZE;
SET enable_sort = off;
SET quiver.enable_optional_rules = on;
CREATE SEQUENCE calls;
CREATE FUNCTION counted(o int) RETURNS boolean LANGUAGE plpgsql AS $$ BEGIN PERFORM nextval('calls'); RETURN o = 3; END $$;
SELECT id FROM doc WHERE counted(org) ORDER BY id LIMIT 3 OFFSET 1;
SELECT currval('calls');
RESET enable_sort;
RESET quiver.enable_optional_rules;
SELECT id FROM doc WHERE counted(org) AND id > 550 ORDER BY id DESC LIMIT 5;
CREATE FUNCTION is_member(o int) RETURNS boolean LANGUAGE sql STABLE SECURITY DEFINER AS 'SELECT EXISTS (SELECT FROM member WHERE org = o)';
SELECT id, day FROM doc WHERE is_member(org) ORDER BY day DESC, id LIMIT 4;
SELECT day FROM doc WHERE is_member(org) ORDER BY day LIMIT 5 OFFSET 40;
SELECT d.id, e.title FROM doc d JOIN doc e ON e.id = d.id + 1 WHERE is_member(d.org) AND is_member(e.org) ORDER BY d.id LIMIT 3;
PREPARE page AS SELECT id FROM doc WHERE is_member(org) AND id > $1 ORDER BY id LIMIT 2;
EXECUTE page(0);
EXECUTE page(100);
DELETE FROM member WHERE org = 3;
EXECUTE page(100);
EXECUTE page(590);
-- A STABLE function may run once for equal arguments, unless that can be noticed.
SELECT count(*) FILTER (WHERE is_member(org)), count(is_member(nullif(org, 1))) FROM doc;
CREATE FUNCTION drawn(o int) RETURNS float8 LANGUAGE plpgsql STABLE AS 'BEGIN RETURN o + random(); END';
CREATE FUNCTION drawn_within(o int) RETURNS float8 LANGUAGE plpgsql STABLE AS 'BEGIN RETURN drawn(o); END';
SELECT count(DISTINCT drawn(org)), count(DISTINCT drawn_within(org)) FROM doc WHERE id <= 100;
CREATE FUNCTION shown(n numeric) RETURNS text LANGUAGE plpgsql STABLE AS 'BEGIN RETURN n || current_setting(''app.tag'', true); END';
SELECT count(DISTINCT s) FROM (SELECT set_config('app.tag', id::text, true), shown(org % 2) AS s FROM doc WHERE id <= 30) q;
SET app.tag = '';
SELECT DISTINCT shown(round(1, id % 3)) FROM doc ORDER BY 1;
-- A statement takes the values of a sequence at once, and none that it does not use.
CREATE TABLE numbered (id serial, n int);
INSERT INTO numbered (n) SELECT g FROM generate_series(1, 100) g;
SELECT count(*) FILTER (WHERE id = n), currval('numbered_id_seq'), nextval('numbered_id_seq') FROM numbered;
SELECT nextval(name) - currval('calls') < 1000 FROM unnest(ARRAY['calls', NULL]) name;
SELECT nextval(name) FROM unnest(ARRAY['numbered_id_seq', 'numbered_id_seq', NULL, 'numbered_id_seq']) name;
-- Nothing is known about the text that EXECUTE runs, so each call runs.
CREATE FUNCTION executed(o int) RETURNS float8 LANGUAGE plpgsql STABLE AS
    $$ DECLARE r float8; BEGIN EXECUTE 'SELECT random()' INTO r; RETURN r; END $$;
SELECT count(DISTINCT executed(id % 3)) FROM numbered;
