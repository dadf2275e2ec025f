-- IS DISTINCT FROM NULL of types without equality, and a LIMIT that names a column of an outer query.
CREATE TABLE places (id int PRIMARY KEY, details json, spot point);
INSERT INTO places VALUES (1, '{}', NULL), (2, NULL, '(1,2)'), (3, 'null', '(0,0)');
SELECT id, details IS DISTINCT FROM NULL, NULL IS NOT DISTINCT FROM details, spot IS NOT DISTINCT FROM NULL FROM places ORDER BY id;
SELECT id FROM places p WHERE p IS DISTINCT FROM NULL AND details IS DISTINCT FROM NULL ORDER BY id;
SELECT details IS DISTINCT FROM details FROM places;
CREATE TABLE requests (wanted int);
INSERT INTO requests VALUES (1), (2);
SELECT s.* FROM requests, LATERAL (SELECT wanted, id FROM places ORDER BY id LIMIT wanted) s ORDER BY 1, 2;
SELECT wanted, (SELECT id AS wanted FROM places ORDER BY id OFFSET wanted LIMIT 1) FROM requests ORDER BY 1;
SELECT s.* FROM requests, LATERAL (SELECT wanted FROM requests LIMIT wanted) s;
