-- The rows of a sorted lateral query keep their order for each outer row, also if the query becomes a join.
CREATE TABLE authors (id int PRIMARY KEY, team int);
CREATE TABLE posts (id int PRIMARY KEY, author int, score int, title text);
INSERT INTO authors SELECT i, i % 2 FROM generate_series(1, 4) i;
INSERT INTO posts SELECT i, i % 3 + 1, i * 7 % 13, 'p' || i FROM generate_series(1, 9) i;
CREATE FUNCTION posts_of(who int) RETURNS SETOF posts STABLE LANGUAGE sql AS 'SELECT * FROM posts WHERE author = who ORDER BY score DESC';
SELECT a.id, p.id FROM authors a, LATERAL (SELECT id FROM posts WHERE author = a.id ORDER BY score DESC) p;
SELECT x, p.title FROM unnest(ARRAY[3, 4, 1, 3]) x LEFT JOIN posts_of(x) p ON p.id > 2;
SELECT a.id, p.id FROM (SELECT * FROM authors ORDER BY team, id DESC) a, posts_of(a.id) p WHERE p.id <> 4;
SELECT a.id, array_agg(p.id), string_agg(p.title, '') FROM authors a, posts_of(a.id) p GROUP BY a.id ORDER BY a.id;
SELECT string_agg(p.id || '-' || q.id, ' ')
FROM authors a, posts_of(a.id) p, LATERAL (SELECT id FROM posts WHERE score % 3 = p.id % 3 ORDER BY title DESC) q;
SELECT * FROM (SELECT a.id, p.score FROM authors a, posts_of(a.id) p) s LIMIT 4;
SELECT a.id, p.id FROM authors a, LATERAL (SELECT * FROM (SELECT * FROM posts ORDER BY id LIMIT 6) s WHERE author = a.id ORDER BY -id) p;
SELECT a.id, p.* FROM authors a, LATERAL (SELECT score % 2, count(*) FROM posts WHERE author = a.id GROUP BY 1 ORDER BY 1 DESC) p;
-- Conditions still reach the outer rows first.
SELECT n, p.id FROM (SELECT id, 4 / (id - 2) AS n FROM authors) a, posts_of(a.id) p WHERE a.id = 3;
-- Pages over sorted outer rows do not overlap.
INSERT INTO posts SELECT i, i % 2 + 1, i, 'p' FROM generate_series(20, 99) i;
SELECT p.id FROM (SELECT * FROM authors ORDER BY team, id) a, posts_of(a.id) p LIMIT 5 OFFSET 5;
SELECT string_agg(p.id::text, ' ') FROM (SELECT * FROM authors ORDER BY -id) a, LATERAL (SELECT id FROM posts WHERE author = a.id ORDER BY -id LIMIT 30) p;
