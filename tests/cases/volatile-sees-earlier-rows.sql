-- A volatile function sees the rows that its own statement has written before.
CREATE TABLE posts (id int PRIMARY KEY, title text, slug text UNIQUE, pos int);
INSERT INTO posts SELECT i, 'post ' || i % 2, NULL, i FROM generate_series(1, 5) i;
CREATE FUNCTION is_taken(candidate text) RETURNS bool LANGUAGE sql AS 'SELECT EXISTS (SELECT FROM posts WHERE slug = candidate)';
CREATE FUNCTION unused_slug(title text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    n int := 1;
BEGIN
    WHILE is_taken(title || '-' || n) LOOP
        n := n + 1;
    END LOOP;
    RETURN title || '-' || n;
END $$;
CREATE FUNCTION next_pos() RETURNS int LANGUAGE sql AS 'SELECT max(pos) + 1 FROM posts';
CREATE FUNCTION stable_pos(int) RETURNS int LANGUAGE sql STABLE AS 'SELECT max(pos) + $1 FROM posts';

UPDATE posts SET slug = unused_slug(title);
SELECT string_agg(slug, ', ' ORDER BY slug) FROM posts;
UPDATE posts SET pos = next_pos();
SELECT array_agg(pos ORDER BY pos) FROM posts;
UPDATE posts SET pos = next_pos() WHERE id < 0 RETURNING pos;

-- Stable functions and subqueries see the table as it was before the statement.
UPDATE posts SET pos = stable_pos(id), slug = unused_slug('s');
SELECT array_agg(pos ORDER BY pos), array_agg(slug ORDER BY slug) FROM posts;
UPDATE posts SET pos = next_pos() + (SELECT min(pos) FROM posts);
SELECT array_agg(pos ORDER BY pos) FROM posts;

-- Cached plans, with parameters and a join.
PREPARE again(text, int) AS UPDATE posts SET slug = unused_slug($1 || v.tag) FROM (VALUES (0, 'a'), (1, 'b')) v(k, tag) WHERE id % 2 = k AND id > $2;
EXECUTE again('x', 0);
EXECUTE again('y', 1);
EXECUTE again('z', 3);
SELECT string_agg(slug, ', ' ORDER BY slug) FROM posts;

-- The query of an INSERT, also when it is sorted and limited.
INSERT INTO posts SELECT i, 'new', unused_slug('new'), next_pos() FROM generate_series(11, 13) i RETURNING *;
INSERT INTO posts SELECT i, 'new', unused_slug('new'), next_pos() FROM generate_series(21, 29) i ORDER BY -i LIMIT 2 RETURNING *;
INSERT INTO posts (id, slug, title) SELECT id + 100, unused_slug(title), 'copy' FROM posts WHERE id > 20 ORDER BY id RETURNING *;
INSERT INTO posts (id, pos) SELECT i, next_pos() FROM generate_series(1, 0) i RETURNING *;
WITH moved AS (DELETE FROM posts WHERE id > 100 RETURNING id)
INSERT INTO posts (id, slug) SELECT id + 100, unused_slug('moved') FROM moved ORDER BY id RETURNING id, slug;

-- MERGE, and the defaults of COPY.
MERGE INTO posts USING generate_series(12, 15) s(i) ON id = i
WHEN MATCHED THEN UPDATE SET slug = unused_slug('merged')
WHEN NOT MATCHED THEN INSERT (id, slug) VALUES (i, unused_slug('merged'));
SELECT string_agg(slug, ', ' ORDER BY slug) FROM posts WHERE id BETWEEN 12 AND 15;
ALTER TABLE posts ALTER slug SET DEFAULT unused_slug('default');
COPY posts (id) FROM STDIN;
31
32
33
\.
SELECT id, slug FROM posts WHERE id BETWEEN 31 AND 33 ORDER BY id;

-- A check that counts rows, through a view and over partitions.
CREATE TABLE seats (id int, room int) PARTITION BY RANGE (id);
CREATE TABLE seats_low PARTITION OF seats FOR VALUES FROM (0) TO (3);
CREATE TABLE seats_high PARTITION OF seats DEFAULT;
CREATE VIEW all_seats AS SELECT * FROM seats;
CREATE FUNCTION taken(r int) RETURNS bigint LANGUAGE sql AS 'SELECT count(*) FROM all_seats WHERE room = r';
INSERT INTO seats SELECT i, i FROM generate_series(1, 4) i;
UPDATE all_seats SET room = 100 + (taken(100) >= 2)::int;
SELECT room, count(*) FROM seats GROUP BY room ORDER BY room;
ALTER TABLE seats ADD CHECK (room <> 7 OR taken(room) < 3);
UPDATE seats SET room = 7;
SELECT count(*) FROM seats WHERE room = 7;

-- Subqueries and STABLE functions beside such a call see none of the statement's writes.
CREATE TABLE sums (id int PRIMARY KEY, x int, place int UNIQUE DEFERRABLE);
INSERT INTO sums SELECT i, i * 10, i FROM generate_series(1, 4) i;
CREATE FUNCTION same(n int) RETURNS int LANGUAGE plpgsql AS 'BEGIN PERFORM FROM sums; RETURN n; END';
CREATE FUNCTION stable_sum() RETURNS int LANGUAGE plpgsql STABLE AS 'BEGIN RETURN (SELECT sum(x) FROM sums); END';
CREATE VIEW total AS SELECT sum(x)::int AS x FROM sums;
CREATE FUNCTION current_sum() RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT x FROM total); END';
UPDATE sums SET x = same(stable_sum()) RETURNING x;
UPDATE sums SET x = CASE WHEN id > 0 THEN same(1) + stable_sum() END RETURNING x;
UPDATE sums SET x = same(1) + (SELECT current_sum()) RETURNING x;
UPDATE sums s SET x = same((SELECT min(x) FROM sums o WHERE o.id <> s.id) + 1) RETURNING x;
UPDATE sums SET x = CASE WHEN id > 0 THEN same((SELECT count(*)::int FROM sums WHERE x > 4)) END RETURNING x;
MERGE INTO sums USING generate_series(1, 4) g ON id = g WHEN MATCHED THEN UPDATE SET x = same(stable_sum());
INSERT INTO sums SELECT g, same(stable_sum()), g FROM generate_series(5, 6) g RETURNING x;
ALTER TABLE sums RENAME x TO y;
ALTER TABLE sums RENAME y TO x;
UPDATE sums SET x = current_sum() - stable_sum() + 1 WHERE id < 4;
SELECT x FROM sums ORDER BY x;

-- The statements of a function do not check the deferrable keys of their caller.
UPDATE sums SET place = same(place + 1);
UPDATE sums SET place = same(1);
SELECT place FROM sums ORDER BY id;
