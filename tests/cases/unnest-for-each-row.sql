CREATE TABLE u (id int PRIMARY KEY, a int[], b text[]);
INSERT INTO u VALUES (1, '{1,2,3}', '{x}'), (2, NULL, '{y,z}'), (3, '{}', NULL), (4, '{7}', '{}'), (5, '{NULL}', '{q}');
PREPARE side_by_side(int[]) AS SELECT id, unnest(a) x, unnest(b) y FROM u WHERE id = ANY($1) ORDER BY 1, 2, 3;
EXECUTE side_by_side('{3}');
EXECUTE side_by_side('{1,2,3,4,5}');
EXECUTE side_by_side('{2}');
EXECUTE side_by_side('{3}');
SELECT id, (SELECT array_agg(ROW(x, y, n) ORDER BY n) FROM unnest(a, b) WITH ORDINALITY z (x, y, n)) FROM u ORDER BY id;
SELECT id FROM u WHERE EXISTS (SELECT FROM unnest(a) x WHERE x IN (SELECT id + 2 FROM u)) ORDER BY id;
