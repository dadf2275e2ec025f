-- A volatile value is computed once for each row, and is not taken for a constant.
CREATE TABLE b AS SELECT id, id % 4 AS g FROM generate_series(1, 1000) id;
CREATE TABLE k AS SELECT generate_series(0, 3) AS id;
CREATE SEQUENCE s;
CREATE FUNCTION draw(low int, high int) RETURNS int LANGUAGE plpgsql AS $$ BEGIN RETURN low + floor(random() * (high - low + 1)); END $$;
WITH q AS (SELECT id, nextval('s') AS n FROM k) SELECT n FROM q ORDER BY n DESC;
SELECT max(r) < 100 FROM (SELECT * FROM (SELECT id, draw(1, 1000) AS r FROM b) q ORDER BY r LIMIT 3) first;
SELECT draw(1, 5) FROM b GROUP BY 1 ORDER BY 1;
SELECT DISTINCT draw(1, 5) FROM b ORDER BY 1 DESC;
SELECT sum(id) > 55 FROM (SELECT id, row_number() OVER (ORDER BY draw(1, 100000)) AS n FROM b) q WHERE n <= 10;
SELECT array_agg(r) = array_agg(r ORDER BY r) FROM (SELECT draw(g, 1000) AS r FROM b WHERE g = 1 ORDER BY 1) q;
-- Conditions of joins.
SELECT count(*) BETWEEN 350 AND 650 FROM b WHERE floor(random() * 8)::int IN (SELECT id FROM k);
SELECT count(k.id) BETWEEN 60 AND 190 FROM b LEFT JOIN k ON k.id = b.g AND random() < 0.5 GROUP BY g;
SELECT count(*) BETWEEN 60 AND 190 FROM b WHERE EXISTS (SELECT FROM k WHERE k.id = b.g AND random() < 0.5) GROUP BY g;
SELECT count(*) BETWEEN 60 AND 190 FROM b JOIN k ON k.id = b.g AND random() < 0.5 WHERE k.id > 0 GROUP BY g;
-- Subqueries.
SELECT count(*) FROM b WHERE (id, g) = (SELECT id, g FROM b ORDER BY random() LIMIT 1);
SELECT count(*) IN (0, 999) FROM b WHERE (id, g) > (SELECT id, g FROM b WHERE id IN (1, 1000) ORDER BY random() LIMIT 1);
SELECT count(*) FILTER (WHERE (id, -id) = (SELECT id, -id FROM b ORDER BY random() LIMIT 1)) FROM b;
SELECT count(*) FROM b WHERE (id, g) = (SELECT id, g FROM b WHERE random() > 2);
SELECT (SELECT gen_random_uuid()) = (SELECT gen_random_uuid());
SELECT (SELECT nextval('s')) + (SELECT nextval('s'));
-- Aggregates and windows.
SELECT p[1] < 0.2 AND p[2] > 0.8 FROM (SELECT percentile_cont(ARRAY[0.1, 0.9]) WITHIN GROUP (ORDER BY random()) AS p FROM b) q;
SELECT min(random() * interval '1 day') < '1 hour', max(random() * interval '1 day') > '23 hours' FROM b;
SELECT array_agg(DISTINCT floor(random() * 5)::int), array_agg(DISTINCT draw(1, 3) + 0 / g) FILTER (WHERE g > 0) FROM b;
SELECT rank() OVER (ORDER BY random()) FROM k ORDER BY 1;
SELECT count(DISTINCT n) <= 3 FROM (SELECT count(*) OVER (PARTITION BY floor(random() * 3)) AS n FROM b) q;
SELECT sum(nextval('s')::int) OVER (ORDER BY id) FROM k;
SELECT count(CASE round(random()::numeric * 2) / 2 WHEN 0 THEN 'a' WHEN 0.5 THEN 'b' WHEN 1 THEN 'c' END) FROM b;
SELECT count(CASE draw(0, 2) WHEN 0 THEN 'a' WHEN 1.0 THEN 'b' WHEN '2' THEN 'c' END) FROM b;
-- A window's key may have a constant array of vectors.
CREATE TABLE lists (id int, v vector(2)[]);
INSERT INTO lists VALUES (1, '{"[1,0]"}'), (2, '{"[2,0]"}');
SELECT id, rank() OVER (ORDER BY v = '{"[1,0]"}'), count(*) OVER (PARTITION BY v = '{"[1,0]"}') FROM lists ORDER BY id;
-- ALTER SEQUENCE takes effect within its transaction.
CREATE SEQUENCE steps;
SELECT nextval('steps');
BEGIN;
ALTER SEQUENCE steps INCREMENT 10;
SELECT last_value, is_called FROM steps;
SELECT nextval('steps'), nextval('steps');
ROLLBACK;
SELECT nextval('steps');
BEGIN;
ALTER SEQUENCE steps INCREMENT 5 MAXVALUE 14;
SELECT nextval('steps'), nextval('steps');
COMMIT;
SELECT last_value, is_called FROM steps;
SELECT nextval('steps');
ALTER SEQUENCE steps CYCLE;
SELECT nextval('steps');
CREATE TABLE numbered (id int GENERATED ALWAYS AS IDENTITY);
BEGIN;
ALTER TABLE numbered ALTER id SET INCREMENT BY 7;
INSERT INTO numbered SELECT FROM k RETURNING id;
COMMIT;
INSERT INTO numbered DEFAULT VALUES RETURNING id;
-- A savepoint undoes a later change of the same sequence.
CREATE SEQUENCE undone;
SELECT nextval('undone');
BEGIN;
ALTER SEQUENCE undone INCREMENT 10;
SAVEPOINT p;
ALTER SEQUENCE undone INCREMENT 100 RESTART;
SELECT nextval('undone');
ROLLBACK TO p;
SELECT nextval('undone');
COMMIT;
BEGIN;
ALTER SEQUENCE undone RENAME TO renamed;
SAVEPOINT p;
ALTER SEQUENCE renamed INCREMENT 1000;
ROLLBACK TO p;
SELECT nextval('renamed');
COMMIT;
SELECT nextval('renamed');
-- A filter guards a volatile argument, and a grouped query may repeat a volatile subquery.
CREATE FUNCTION inverse(int) RETURNS int LANGUAGE plpgsql AS $$ BEGIN RETURN 12 / $1; END $$;
SELECT DISTINCT sum(inverse(id)) FILTER (WHERE id <> 0) OVER () FROM k;
SELECT (SELECT inverse(6)), id % (SELECT inverse(6)), count(*) FROM k GROUP BY id % (SELECT inverse(6)) ORDER BY 2;
SELECT id + (SELECT floor(random())), count(*) FROM k GROUP BY id + (SELECT floor(random())) ORDER BY 1;
