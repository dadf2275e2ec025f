-- Domains as the items of arrays and as the attributes of composite types.
CREATE DOMAIN rating AS integer CHECK (VALUE BETWEEN 1 AND 5);
CREATE DOMAIN handle AS varchar(5) NOT NULL;
CREATE DOMAIN few AS rating[] CHECK (cardinality(VALUE) < 3);
CREATE TYPE review AS (author handle, stars rating, earlier few);
SELECT '{1,NULL,5}'::rating[], ARRAY[[1], [2]]::rating[], '{{1},{2}}'::rating[], NULL::handle[], NULL::review, ARRAY['abcdefg']::handle[];
SELECT ARRAY[[1], [6]]::rating[];
SELECT '{a,NULL}'::handle[];
SELECT ROW('ann', 2, '{1,9}')::review;
SELECT '(ann,2,"{1,1,1}")'::review;
SELECT ARRAY[ROW(NULL, 2, NULL)]::review[];
CREATE TABLE films (id integer PRIMARY KEY, marks rating[], top review, others review[]);
INSERT INTO films VALUES (1, '{1,2}', '(ann,5,{4})', ARRAY[NULL, '(bo,1,)']::review[]), (2, NULL, NULL, '{}');
INSERT INTO films (id, marks) VALUES (3, ARRAY[0]);
INSERT INTO films (id, top) SELECT 3, ROW('cy', 7, NULL)::review;
INSERT INTO films (id, others) VALUES (3, '{"(,1,)"}');
INSERT INTO films (id) VALUES (1) ON CONFLICT (id) DO UPDATE SET marks = films.marks || '{8}';
COPY films (id, top) FROM STDIN;
3	(cy,0,)
\.
UPDATE films SET marks[2] = 6 WHERE id = 1;
UPDATE films SET others[2].stars = 6 WHERE id = 1;
UPDATE films SET marks[2] = 3, top.stars = 4 WHERE id = 1;
ALTER TABLE films ADD COLUMN worst review DEFAULT '(cy,0,)';
ALTER TABLE films ALTER COLUMN marks TYPE rating[] USING ARRAY[id + 10];
SELECT * FROM films ORDER BY id;
SELECT * FROM jsonb_populate_record(NULL::review, '{"author": "di", "earlier": [2]}');
SELECT stars FROM jsonb_populate_record(NULL::review, '{"stars": 1}');
SELECT * FROM json_to_record('{"a": [7]}') AS t (a rating[]);
CREATE FUNCTION best(rating[]) RETURNS integer LANGUAGE sql AS 'SELECT $1[1]';
SELECT best(marks) FROM films ORDER BY id;
SELECT best('{9}');
CREATE FUNCTION rated(n integer) RETURNS review LANGUAGE plpgsql AS $$
DECLARE r review; BEGIN r.stars := n; r.author := 'ed'; RETURN r; END $$;
SELECT rated(2);
SELECT rated(0);
ALTER DOMAIN rating ADD CHECK (VALUE <> 2);
ALTER DOMAIN rating RENAME TO score;
ALTER TYPE review RENAME ATTRIBUTE stars TO points;
UPDATE films SET top.points = 0 WHERE id = 1;
SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute
WHERE attrelid IN ('films'::regclass, 'review'::regclass) AND attnum > 0 ORDER BY 1;
SELECT typname, typelem::regtype, typarray::regtype, typbasetype::regtype FROM pg_type WHERE typname IN ('_score', 'few') ORDER BY 1;
ALTER DOMAIN score DROP CONSTRAINT rating_check;
UPDATE films SET top.points = 0 WHERE id = 1;
DROP DOMAIN handle;
ALTER TABLE films DROP COLUMN top, DROP COLUMN others;
DROP DOMAIN score CASCADE;
SELECT *, '(fay)'::review, to_regproc('best') FROM films ORDER BY id;
CREATE DOMAIN endless AS integer;
ALTER DOMAIN endless ADD CHECK (VALUE::endless > 0) NOT VALID;
SELECT 1::endless;
