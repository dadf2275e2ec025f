-- IS DISTINCT FROM NULL of types without equality, and a LIMIT that names a column of an outer query.
CREATE TABLE places (id int PRIMARY KEY, details json, spot point);
INSERT INTO places VALUES (1, '{}', NULL), (2, NULL, '(1,2)'), (3, 'null', '(0,0)');
SELECT id, details IS DISTINCT FROM NULL, NULL IS NOT DISTINCT FROM details, spot IS NOT DISTINCT FROM NULL FROM places ORDER BY id;
SELECT id FROM places p WHERE p IS DISTINCT FROM NULL AND details IS DISTINCT FROM NULL ORDER BY id;
SELECT details IS DISTINCT FROM details FROM places;
