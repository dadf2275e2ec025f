-- A column may hold the vectors of several models, which a subquery selects.
CREATE TABLE models (id int, name text);
CREATE TABLE m (id int, model int, v vector, h halfvec);
INSERT INTO models VALUES (1, 'old'), (2, 'new');
INSERT INTO m VALUES (1, 1, '[1,0]', '[1,0]'), (2, 2, '[1,0,0]', '[1,0,0]'), (3, 2, '[0,1,0]', '[0,1,0]');
SELECT id FROM m WHERE model = (SELECT 2) AND v <=> '[1,0,0]' < 0.5;
SELECT id FROM m WHERE v <=> '[1,0,0]' < 0.5 AND model = (SELECT id FROM models WHERE name = 'new');
SELECT id FROM m WHERE model = (SELECT 2) AND 1 - (h <=> '[1,0,0]') > 0.5 ORDER BY h <=> '[1,0,0]' LIMIT 5;
SELECT id FROM m WHERE model = (SELECT 2) AND v <-> (SELECT v FROM m WHERE id = 3) < 1;
SELECT id FROM m WHERE CASE WHEN model = (SELECT 2) THEN v <-> '[1,0,0]' < 1 ELSE false END AND 1 / (id - 1) = 1;
VACUUM m;
SELECT id FROM m WHERE v <=> '[1,0,0]' < 0.5 AND model = (SELECT 2) ORDER BY v <=> '[1,0,0]' LIMIT 5;
SELECT id FROM m WHERE model >= (SELECT 1) AND v <=> '[1,0,0]' < 0.5;

-- A constant chooses the distance.
SELECT id FROM m WHERE model = 2 ORDER BY CASE 'cos' WHEN 'l2' THEN -(v <-> '[1,0,0]') WHEN 'cos' THEN v <=> '[1,0,0]' END LIMIT 1;
SELECT CASE 2 WHEN id THEN 'a' WHEN model THEN 'b' ELSE 'c' END, CASE NULL::int WHEN id THEN 1 WHEN NULL THEN 2 END FROM m ORDER BY id;
SELECT CASE 1.0 WHEN id * 1.00 THEN 'a' END, CASE 0::float8 WHEN -(id - id)::float8 THEN 'z' END, CASE 'a '::char(2) WHEN 'a' THEN id END FROM m ORDER BY id;

CREATE VIEW w AS SELECT * FROM m;
CREATE SEQUENCE s;
VACUUM w, m;
ANALYZE s;
VACUUM missing;
