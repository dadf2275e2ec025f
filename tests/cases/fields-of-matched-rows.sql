-- A condition on a composite value that is also the key of a semi-join or of a set operation.
CREATE TYPE source AS (url text, page int);
CREATE TABLE d (id int, r source, rs source[]);
INSERT INTO d VALUES (1, ('a', 1), '{"(a,1)"}'), (2, ('b', NULL), '{}'), (3, NULL, NULL);
SELECT id FROM d WHERE r IN (SELECT r FROM d) AND (r).page = 1;
SELECT id FROM d WHERE r IN (SELECT r FROM d) AND (r).page IS NULL;
SELECT id FROM d WHERE rs IN (SELECT rs FROM d) AND (rs[1]).page = 1;
SELECT * FROM (TABLE d EXCEPT SELECT * FROM d WHERE id = 2) x WHERE (r).page = 1;
SELECT id FROM (TABLE d INTERSECT TABLE d) x WHERE r IS NOT NULL;
SELECT id FROM (TABLE d INTERSECT TABLE d) x WHERE r IS NULL;
DELETE FROM d WHERE r IN (SELECT r FROM d) AND (r).url = 'a' RETURNING id;
