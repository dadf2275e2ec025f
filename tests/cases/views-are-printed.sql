-- pg_get_viewdef lays out joins, subqueries, set operations and windows, with and without needless parentheses.
CREATE TABLE author (id int PRIMARY KEY, name text, born date, code varchar(5));
CREATE TABLE book (id int, author_id int, title text, price numeric, tags text[]);
CREATE VIEW v01 AS SELECT a.name, count(*), sum(DISTINCT price) FILTER (WHERE price > 1) AS total FROM author a LEFT JOIN book b ON b.author_id = a.id AND title <> '' WHERE code = 'x' GROUP BY 1 HAVING count(*) > 1 ORDER BY 2 DESC NULLS LAST, name LIMIT 3 OFFSET 1;
CREATE VIEW v02 (x, y) AS SELECT id, name FROM author UNION ALL SELECT id, title FROM book UNION ALL SELECT 1, 'a' ORDER BY 1;
CREATE VIEW v03 AS WITH cheap AS MATERIALIZED (SELECT id, title FROM book WHERE price < 5), b (n) AS (SELECT 1) SELECT title, n FROM cheap, b;
CREATE VIEW v04 AS SELECT name, (SELECT max(price) FROM book WHERE author_id = author.id) AS top FROM author WHERE EXISTS (SELECT 1 FROM book b) AND id NOT IN (SELECT author_id FROM book c);
CREATE VIEW v05 AS SELECT s.n, v.a FROM (SELECT id + 1 AS n FROM book WHERE id IN (1, 2)) s CROSS JOIN (VALUES (1, 'a'), (2, 'b')) v (a, b);
CREATE VIEW v06 AS SELECT DISTINCT ON (id) id, CASE WHEN id > 1 THEN 'many' ELSE name END AS kind, upper(name), (id + 1)::text AS t, 'k' AS k FROM author;
CREATE VIEW v07 AS SELECT * FROM author NATURAL JOIN book;
CREATE VIEW v08 AS SELECT i, sum(i) OVER (PARTITION BY i % 2 ORDER BY i ROWS BETWEEN 1 PRECEDING AND CURRENT ROW) AS s, rank() OVER w FROM book b (i) WINDOW w AS (ORDER BY i DESC);
CREATE VIEW v09 AS SELECT id + id + id AS a, id * 2 + 1 AS b, (id + 1) * 2 AS c, id - (id - 1) AS d, id + 1 > 2 AS e, NOT id > 1 AS f FROM book;
CREATE VIEW v10 AS SELECT * FROM (author JOIN book USING (id)) j;
CREATE VIEW v11 AS (SELECT id FROM author EXCEPT SELECT id FROM book) UNION (SELECT id FROM book b LIMIT 1);
CREATE VIEW v12 AS SELECT a.id, string_agg(b.title, ',' ORDER BY b.title) AS t FROM author a JOIN book b ON a.id = b.id FULL JOIN book c ON c.id = a.id, LATERAL (SELECT a.id AS z) l GROUP BY a.id;
CREATE VIEW v13 AS VALUES (1, 2), (3, 4);
SELECT pg_get_viewdef(oid, true) || E'\n' || pg_get_viewdef(oid) FROM pg_class WHERE relname ~ '^v\d\d$' ORDER BY relname;
-- The printed items of an array keep their values.
INSERT INTO book (id, price) VALUES (1, 1.5);
CREATE VIEW mixed AS SELECT ARRAY[id, price::float8] AS a, ARRAY[abs(id)]::text[] || 'x'::text AS b FROM book;
SELECT pg_get_viewdef('mixed') \gexec
-- Another type of the same name comes first in the search path.
CREATE TYPE state AS ENUM ('new');
CREATE TABLE task AS SELECT 'new'::state AS s;
CREATE VIEW fresh AS SELECT s FROM task WHERE s = 'new';
SELECT pg_get_viewdef('fresh');
CREATE SCHEMA other;
CREATE TYPE other.state AS ENUM ('new');
SET search_path = other, public;
SELECT pg_get_viewdef('fresh') \gexec
