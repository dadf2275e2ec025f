-- The condition of an outer join protects a cast in WHERE, also when that makes the join an inner one.
CREATE TABLE o (id int PRIMARY KEY);
CREATE TABLE w (id int PRIMARY KEY, t text, j jsonb, kind int);
INSERT INTO o VALUES (1), (2), (3);
INSERT INTO w VALUES (1, '5', '{"a": 5}', 1), (2, 'x', '{"a": "x"}', 2);
SELECT o.id FROM o LEFT JOIN w ON w.id = o.id AND w.t ~ '^[0-9]+$' WHERE w.t::int > 1;
SELECT o.id FROM w RIGHT JOIN o ON w.id = o.id AND w.j ->> 'a' ~ '^[0-9]+$' WHERE (w.j ->> 'a')::numeric > 1;
SELECT o.id FROM o LEFT JOIN w ON w.id = o.id AND w.kind = (SELECT 1) WHERE w.t::int > 1;
SELECT * FROM (SELECT o.id, w.t::int AS n FROM o LEFT JOIN w ON w.id = o.id AND w.t ~ '^[0-9]+$') s WHERE n > 1;
SELECT o.id FROM o LEFT JOIN w ON w.id = o.id AND w.t ~ '^[0-9]+$' LEFT JOIN o p ON p.id = o.id WHERE w.t::int > 1;
SELECT o.id FROM o LEFT JOIN w ON w.id = o.id AND w.t ~ '^[0-9]+$' JOIN o p ON p.id = w.t::int - 3;
SELECT o.id FROM o LEFT JOIN w ON w.t ~ '^[0-9]+$' AND w.t::int = o.id + 4 WHERE lower(w.t) <> '';

-- A subquery without FROM in a select list.
SELECT id, EXISTS (SELECT 1 WHERE id = 1), NOT EXISTS (SELECT WHERE id = 2) FROM o ORDER BY id;
