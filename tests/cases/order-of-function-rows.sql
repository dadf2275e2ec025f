-- The rows of a function, an array or a list keep their order beside correlated subqueries.
CREATE TABLE users (id int PRIMARY KEY, name text);
CREATE TABLE posts (id int PRIMARY KEY, author int);
INSERT INTO users VALUES (1, 'a'), (2, 'b'), (3, 'c');
INSERT INTO posts VALUES (1, 1), (2, NULL), (3, 2), (4, 9), (5, 3);
CREATE FUNCTION ranked() RETURNS SETOF posts LANGUAGE plpgsql STABLE AS
    'BEGIN RETURN QUERY SELECT * FROM posts ORDER BY id DESC; END';

SELECT id, (SELECT name FROM users WHERE users.id = r.author) FROM ranked() r;
SELECT json_agg(t)::jsonb FROM (SELECT id, (SELECT name FROM users WHERE users.id = r.author) FROM ranked() r LIMIT 2 OFFSET 2) t;
SELECT r.id, u.name FROM ranked() r LEFT JOIN LATERAL (SELECT name FROM users WHERE id = r.author) u ON true;
SELECT r.id, u.id FROM ranked() r, LATERAL (SELECT id FROM users WHERE id <= r.author ORDER BY id DESC LIMIT 2) u;
WITH source AS (SELECT * FROM ranked())
SELECT jsonb_agg(t) FROM (SELECT s.id, to_jsonb(u) FROM source s LEFT JOIN LATERAL (SELECT name FROM users WHERE id = s.author) u ON true) t;

SELECT array_agg((SELECT name FROM users WHERE id = k)) FROM unnest(ARRAY[3, 7, 1, 2]) k;
SELECT ARRAY(SELECT (SELECT name FROM users WHERE id = k) FROM unnest(ARRAY[3, 7, 1, 2]) k);
SELECT string_agg(k || ':' || (SELECT count(*) FROM users WHERE id = k), ' ') FROM generate_series(0, 5) k;
SELECT k, (SELECT name FROM users WHERE id = k) FROM (VALUES (3), (7), (1), (2)) v(k);
SELECT k, (SELECT name FROM users WHERE id = k) FROM (SELECT unnest(ARRAY[3, 7, 1, 2]) AS k) v;
SELECT k, n FROM unnest(ARRAY[3, 7, 1, 2]) k, LATERAL (SELECT count(*) AS n FROM users WHERE id = k) c;
SELECT k FROM unnest(ARRAY[3, 7, 1, 2]) k WHERE (SELECT count(*) FROM users WHERE id = k) < 2;
SELECT k, (SELECT name FROM users WHERE id = k) FROM generate_series(0, 20000) k LIMIT 2;
SELECT k % 2, array_agg((SELECT name FROM users WHERE id = k)) FROM unnest(ARRAY[3, 7, 1, 2, 4]) k GROUP BY 1 ORDER BY 1;
SELECT array_agg((SELECT name FROM users WHERE id = p.author)) FROM (SELECT * FROM posts ORDER BY id DESC LIMIT 4) p;
PREPARE names(int[]) AS SELECT array_agg((SELECT name FROM users WHERE id = k)) FROM unnest($1) k;
EXECUTE names('{3,7,1}');
EXECUTE names('{2,7,3,1}');
EXECUTE names('{}');

-- More rows than a batch has.
SELECT array_agg(k + (SELECT count(*) * 0 FROM users WHERE id = k % 5)) = array_agg(k::bigint ORDER BY k DESC)
FROM generate_series(20000, 1, -1) k;

-- Writes store that order.
CREATE TABLE orders (id int, items jsonb);
INSERT INTO orders VALUES (1, '[{"id": 3}, {"id": 9}, {"id": 1}, {"id": 2}]'), (2, '[{"id": 8}, {"id": 2}]'), (3, '[]');
UPDATE orders SET items = (
    SELECT jsonb_agg(item || jsonb_build_object('name', (SELECT name FROM users WHERE users.id = (item ->> 'id')::int)))
    FROM jsonb_array_elements(items) item);
SELECT * FROM orders ORDER BY id;
CREATE TABLE numbered (id serial, k int, name text);
INSERT INTO numbered (k, name) SELECT k, (SELECT name FROM users WHERE id = k) FROM unnest(ARRAY[3, 7, 1, 2]) k;
SELECT * FROM numbered ORDER BY id;

-- A window passes the order on.
CREATE TABLE nodes (id int PRIMARY KEY, parent int, score int);
INSERT INTO nodes SELECT g, nullif(g * 7 % 40, 0), g * 7919 % 1501 FROM generate_series(1, 1500) g;
CREATE INDEX ON nodes (parent);
SELECT string_agg(concat_ws(':', id, place, children), ' ') FROM (
    SELECT s.id, row_number() OVER (PARTITION BY 1) AS place, (SELECT count(*) FROM nodes WHERE parent = s.id) AS children
    FROM (SELECT * FROM nodes ORDER BY score DESC LIMIT 8) s) t;
SELECT k, row_number() OVER (), count(*) OVER (), (SELECT name FROM users WHERE id = k) FROM unnest(ARRAY[3, 7, 1, 2]) k;

-- The partners of one row keep their own order, so that pages do not overlap.
CREATE FUNCTION one() RETURNS int LANGUAGE plpgsql STABLE AS 'BEGIN RETURN 1; END';
CREATE FUNCTION countdown(n int) RETURNS SETOF int LANGUAGE plpgsql STABLE AS 'BEGIN RETURN QUERY SELECT generate_series(n, 1, -1); END';
SELECT id FROM nodes, one() LIMIT 3 OFFSET 3;
SELECT k, s.id, (SELECT name FROM users WHERE id = k)
FROM unnest(ARRAY[3, 1, 2]) k, LATERAL (SELECT id FROM nodes WHERE parent = k ORDER BY id DESC LIMIT 20) s LIMIT 4 OFFSET 18;
SELECT r, s.id FROM countdown(2) r JOIN users u ON u.id = r, LATERAL (SELECT id FROM nodes WHERE parent = r ORDER BY id DESC LIMIT 20) s LIMIT 5;
SELECT r, name FROM users, countdown(3) r WHERE users.id = r ORDER BY r;
SELECT count(DISTINCT id) FROM (
    (SELECT n.id FROM countdown(2) r JOIN nodes n ON n.parent = r LIMIT 30)
    UNION ALL (SELECT n.id FROM countdown(2) r JOIN nodes n ON n.parent = r LIMIT 30 OFFSET 30)) pages;

-- A join without a key ends at its limit.
SET statement_timeout = '60s';
SELECT EXISTS (SELECT FROM generate_series(1, 200000) a, countdown(200000) b WHERE a <> b);
SELECT count(*) FROM (SELECT FROM countdown(1500) r, nodes, generate_series(1, 200000) g WHERE nodes.id = r LIMIT 2) page;
