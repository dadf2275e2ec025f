-- Correlated subqueries over indexes run for a slice of outer rows at once. Each answer is a digest of all rows, with their outer keys.
CREATE TYPE state AS ENUM ('new', 'paid', 'sent');
CREATE TABLE u (id int PRIMARY KEY, org int, since timestamp, name text, tags text[], meta jsonb);
CREATE TABLE o (id int PRIMARY KEY, uid int, amount numeric(10, 2), state state, at timestamp, item int, note text, doc jsonb, tags text[]);
CREATE TABLE item (id int PRIMARY KEY, price int, label text);
CREATE TABLE org (id int PRIMARY KEY, rank int);
INSERT INTO u SELECT g, nullif(g % 9, 0), '2024-01-01'::timestamp + g * interval '1 hour', 'user' || g % 40, ARRAY['t' || g % 97],
    jsonb_build_object('k', g % 5) FROM generate_series(1, 600) g;
INSERT INTO o SELECT g, nullif(g * 31 % 550, 7), nullif(g * 13 % 500, 13) / 4.0, (ARRAY['new', 'paid', 'sent'])[1 + g % 7 % 3]::state,
    '2024-01-01'::timestamp + g * interval '11 min', nullif(g * g % 1300, 4), 'n' || g % 11, jsonb_build_object('k', g % 5), ARRAY['t' || g % 900]
    FROM generate_series(1, 3000) g;
-- One user has too many orders for a slice.
INSERT INTO o SELECT g, 301, 1, 'new', '2023-01-01'::timestamp + g * interval '1 min', g % 7, 'many', '{}', '{}' FROM generate_series(3001, 5200) g;
INSERT INTO item SELECT g, g * 7 % 100, 'item' || g % 3 FROM generate_series(1, 1200) g;
INSERT INTO org SELECT g, g % 3 FROM generate_series(1, 7) g;
CREATE INDEX ON o (uid, at);
CREATE INDEX ON o (at);
CREATE INDEX ON o USING gin (tags);
VACUUM ANALYZE;
UPDATE o SET amount = amount + 1 WHERE id % 10 = 0;
DELETE FROM o WHERE id % 17 = 0;
CREATE FUNCTION digest_of(query text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE result text;
BEGIN
    EXECUTE format('SELECT count(*) || '' '' || md5(string_agg(q::text, '';'' ORDER BY q::text COLLATE "C")) FROM (%s) q', query) INTO result;
    RETURN result;
END $$;
-- Aggregates.
SELECT digest_of('SELECT id, (SELECT count(*) FROM o WHERE o.id BETWEEN u.id * 9 AND u.id * 9 + u.org) FROM u');
-- The two zeros of floats are one group.
SELECT digest_of('SELECT id, (SELECT count(*) FROM (SELECT FROM o WHERE uid = u.id AND at > u.since GROUP BY (item % 3 - 1) * 0::float8) g) FROM u');
SELECT digest_of('SELECT id, x.* FROM u, LATERAL (SELECT sum(amount), min(state), max(note), count(item), avg(item), count(DISTINCT note) c,
    sum(item * u.org) FILTER (WHERE note > u.name OR item > u.id) s, bool_or(doc = u.meta) FROM o WHERE uid = u.id AND at > u.since) x');
SELECT digest_of('SELECT id, x.* FROM u, LATERAL (SELECT string_agg(note, '','' ORDER BY at DESC), array_agg(state ORDER BY state DESC, o.id),
    jsonb_agg(doc ORDER BY abs(o.id - u.id), o.id), json_agg(o.id ORDER BY o.id), array_agg(DISTINCT note ORDER BY note DESC) a,
    percentile_disc(0.5) WITHIN GROUP (ORDER BY item), mode() WITHIN GROUP (ORDER BY note) FROM o WHERE uid = u.id AND at > u.since) x');
SELECT digest_of('SELECT id, (SELECT string_agg(note, u.name ORDER BY at) FROM o WHERE uid = u.id AND at > u.since) FROM u');
SELECT digest_of('SELECT id, x.* FROM u LEFT JOIN LATERAL (SELECT state, item % u.org AS rest, count(*), max(at) FROM o WHERE uid = u.id
    GROUP BY 1, 2 HAVING count(*) > u.id % 2) x ON true');
SELECT digest_of('SELECT id, x.* FROM u, LATERAL (SELECT state, count(*) FROM o WHERE uid = u.id GROUP BY GROUPING SETS (state, (), (note, state), ())) x');
SELECT digest_of('SELECT id, x.* FROM u, LATERAL (SELECT DISTINCT ON (state) state, item FROM o WHERE uid = u.id ORDER BY state, at DESC) x');
SELECT digest_of('SELECT id, (SELECT json_agg(s) FROM (SELECT note, count(*) FROM o WHERE uid = u.id GROUP BY 1 ORDER BY 2 DESC, 1) s) FROM u');
SELECT digest_of('SELECT id, (SELECT count(*) FROM o WHERE o.tags && u.tags AND o.id > u.id) FROM u');
-- Sorts and limits.
SELECT digest_of('SELECT id, ARRAY(SELECT id FROM o WHERE uid = u.id ORDER BY at DESC OFFSET 1 LIMIT 2) FROM u');
SELECT digest_of('SELECT id, ARRAY(SELECT id FROM o WHERE uid = u.id ORDER BY amount NULLS FIRST, abs(item - u.id) DESC, id LIMIT 3) FROM u');
SELECT digest_of('SELECT id FROM u WHERE name IN (SELECT ''user'' || item % 40 FROM o WHERE uid = u.id ORDER BY at LIMIT 3)');
SELECT digest_of('SELECT id, (SELECT count(*) FROM (SELECT FROM o WHERE at > u.since AND item % 9 = u.org LIMIT 3) s) FROM u WHERE id > 500');
-- Windows.
SELECT digest_of('SELECT u.id, x.* FROM u, LATERAL (SELECT id, rank() OVER (ORDER BY note), lag(item) OVER (PARTITION BY state ORDER BY at),
    sum(amount) OVER (ORDER BY at ROWS 2 PRECEDING) FROM o WHERE uid = u.id AND at > u.since) x');
SELECT digest_of('SELECT u.id, x.* FROM u, LATERAL (SELECT id, count(*) FILTER (WHERE item > u.id) OVER (ORDER BY at) FROM o
    WHERE uid = u.id AND at > u.since) x');
SELECT digest_of('SELECT u.id, x.* FROM u, LATERAL (SELECT id, lag(item, 1, u.id) OVER (ORDER BY at) FROM o WHERE uid = u.id AND at > u.since) x');
-- Set operations.
SELECT digest_of('SELECT id, x.* FROM u, LATERAL (SELECT note, item % 2 FROM o WHERE uid = u.id INTERSECT SELECT note, item % 2 FROM o WHERE uid = u.org) x');
SELECT digest_of('SELECT id, x.* FROM u, LATERAL (SELECT state FROM o WHERE uid = u.id EXCEPT ALL SELECT state FROM o WHERE uid = u.id + 1) x');
SELECT digest_of('SELECT id, x.* FROM u, LATERAL (SELECT item FROM o WHERE uid = u.id UNION SELECT rank FROM org UNION SELECT u.org) x WHERE id < 300');
SELECT digest_of('SELECT id, ARRAY((SELECT id FROM o WHERE uid = u.id ORDER BY at LIMIT 1) UNION ALL (SELECT id FROM o WHERE uid = u.id ORDER BY at DESC LIMIT 1)) FROM u');
-- Joins.
SELECT digest_of('SELECT id, (SELECT sum(price) FROM o JOIN item ON item.id = o.item WHERE uid = u.id AND price > u.org * 9) FROM u');
SELECT digest_of('SELECT u.id, x.* FROM u, LATERAL (SELECT o.id, label, rank FROM o LEFT JOIN item ON item.id = o.item AND price < u.id % 100
    LEFT JOIN org ON org.id = o.item % 10 AND rank + o.id % 3 > u.id % 4 WHERE uid = u.id ORDER BY at LIMIT 4) x');
SELECT digest_of('SELECT id FROM u WHERE NOT EXISTS (SELECT FROM o WHERE uid = u.id AND NOT EXISTS (SELECT FROM item WHERE item.id = o.item AND price > u.org))');
SELECT digest_of('SELECT id, (SELECT count(*) FROM o WHERE uid = u.id AND at > u.since AND (note = ''n1'' OR EXISTS (SELECT FROM item WHERE item.id = o.item AND price < 50))) FROM u');
SELECT digest_of('SELECT id, (SELECT count(*) FROM o a JOIN o b ON b.note = a.note AND b.id <> a.id WHERE a.uid = u.id AND b.uid = u.org AND a.at > u.since) FROM u');
SELECT digest_of('SELECT id, (SELECT count(*) FROM (SELECT * FROM o WHERE uid = u.id) a FULL JOIN org ON org.id = a.item) FROM u WHERE id < 40');
SELECT digest_of('SELECT id, (SELECT count(*) FROM o, org WHERE uid = u.id AND rank < o.id % 3 AND at > u.since) FROM u');
SELECT digest_of('SELECT id, ARRAY(SELECT label || s.id FROM (SELECT * FROM o WHERE uid = u.id ORDER BY at DESC LIMIT 3) s JOIN item ON item.id = s.item ORDER BY at DESC) FROM u');
-- These become joins, which pass the few outer keys down through the join of the subquery.
SELECT digest_of('SELECT id, (SELECT sum(price) FROM o JOIN item ON item.id = o.item WHERE uid = u.id) FROM u WHERE name = ''user7''');
SELECT digest_of('SELECT id, (SELECT count(label) || ''/'' || count(*) FROM o LEFT JOIN item ON item.id = o.item WHERE uid = u.id) FROM u WHERE id < 9');
SELECT digest_of('SELECT id, (SELECT count(*) FROM o LEFT JOIN item ON item.id = o.item WHERE item.id = u.id) FROM u WHERE id < 9');
SELECT digest_of('SELECT id FROM u WHERE id < 40 AND NOT EXISTS (SELECT FROM o JOIN item ON item.id = o.item WHERE uid = u.id AND price > 90)');
SELECT digest_of('SELECT u.id, o.id, label FROM u LEFT JOIN (o JOIN item ON item.id = o.item) ON uid = u.id WHERE u.id < 9');
-- Subqueries within the subquery.
SELECT digest_of('SELECT id, (SELECT count(*) FROM o WHERE uid = u.id AND amount > (SELECT avg(amount) FROM o WHERE uid = u.id) AND item > (SELECT max(rank) FROM org)) FROM u');
SELECT digest_of('SELECT id, (SELECT json_agg(s ORDER BY s.id) FROM (SELECT o.id, (SELECT json_agg(label ORDER BY id) FROM item WHERE id BETWEEN o.item AND o.item + 1)
    FROM o WHERE uid = u.id ORDER BY at LIMIT 3) s) FROM u');
SELECT digest_of('SELECT id, (SELECT sum((SELECT count(*) FROM item WHERE id BETWEEN o.item AND o.item + u.org)) FROM o WHERE uid = u.id AND at > u.since) FROM u WHERE id < 99');
SELECT digest_of('SELECT id, (SELECT count(DISTINCT tag) FROM o, unnest(o.tags) tag WHERE uid = u.id AND at > u.since) FROM u');
-- Outer values that repeat, within a slice and across slices.
SELECT digest_of('SELECT a.id, x.* FROM o a, LATERAL (SELECT state, count(*) FROM o WHERE uid = a.item % 300 GROUP BY 1) x');
-- A row that the query does not reach raises no error, and one that it reaches does.
SELECT digest_of('SELECT id, (SELECT 100 / (s.id - u.id - 550) FROM (SELECT id FROM o WHERE uid = u.id * 31 % 550 ORDER BY at LIMIT 1) s) FROM u');
SELECT digest_of('SELECT id, (SELECT sum(100 / (o.id - 1000)) FROM o WHERE uid = u.id AND at > u.since) FROM u');
SELECT digest_of('SELECT id, (SELECT note FROM o WHERE uid = u.id AND at > u.since GROUP BY note) FROM u');
-- A user's function sees no row that a policy hides.
CREATE ROLE many_rows_reader;
GRANT SELECT ON u, o TO many_rows_reader;
ALTER TABLE o ENABLE ROW LEVEL SECURITY;
CREATE POLICY even ON o USING (id % 2 = (SELECT 0));
CREATE FUNCTION checked(id int) RETURNS boolean LANGUAGE plpgsql STABLE COST 1 AS $$
BEGIN
    IF id % 2 = 1 THEN RAISE INFO 'hidden row %', id; END IF;
    RETURN true;
END $$;
SET ROLE many_rows_reader;
SELECT digest_of('SELECT id, (SELECT count(*) FROM o WHERE checked(o.id) AND uid = u.id AND at > u.since) FROM u WHERE id < 200');
RESET ROLE;
DROP OWNED BY many_rows_reader;
DROP ROLE many_rows_reader;
