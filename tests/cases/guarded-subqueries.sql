CREATE TABLE items (id int PRIMARY KEY, grade int);
INSERT INTO items VALUES (1, 1), (2, 0), (3, 0);
CREATE TABLE links (id int PRIMARY KEY, kind text, ref text, doc jsonb, grade int);
INSERT INTO links VALUES (1, 'item', '1', '[1,2]', 1), (2, 'url', 'abc', '{}', 0), (3, NULL, 'x', '7', 0);
\echo a simple CASE
SELECT id, CASE kind WHEN 'item' THEN (SELECT grade FROM items WHERE id = ref::int) END FROM links ORDER BY 1;
SELECT id, CASE jsonb_typeof(doc) WHEN 'array' THEN (SELECT count(*) FROM jsonb_array_elements(doc))
    WHEN 'object' THEN (SELECT count(*) FROM jsonb_each(doc)) ELSE -1 END FROM links ORDER BY 1;
\echo a later condition
SELECT id, CASE WHEN kind IS DISTINCT FROM 'item' THEN 'no' WHEN EXISTS (SELECT FROM items WHERE id = ref::int) THEN 'yes' END FROM links ORDER BY 1;
\echo within other expressions
SELECT id, 1 + CASE WHEN kind = 'item' THEN (SELECT grade FROM items WHERE id = ref::int) END FROM links ORDER BY 1;
SELECT jsonb_build_object('id', id, 'grade', CASE WHEN kind = 'item' THEN (SELECT grade FROM items WHERE id = ref::int) END) FROM links ORDER BY id;
SELECT CASE WHEN kind = 'item' THEN (SELECT grade FROM items WHERE id = ref::int) END AS key, count(*) FROM links GROUP BY 1 ORDER BY 1;
SELECT id FROM links ORDER BY -CASE kind WHEN 'item' THEN (SELECT grade FROM items WHERE id = ref::int) ELSE id END;
\echo aggregates and windows
SELECT sum(CASE WHEN jsonb_typeof(doc) = 'array' THEN (SELECT count(*) FROM jsonb_array_elements(doc)) END) FROM links;
SELECT sum((SELECT count(*) FROM jsonb_array_elements(doc))) FILTER (WHERE jsonb_typeof(doc) = 'array') FROM links;
SELECT id, sum((SELECT count(*) FROM jsonb_array_elements(doc))) FILTER (WHERE jsonb_typeof(doc) = 'array') OVER (ORDER BY id) FROM links ORDER BY 1;
\echo COALESCE
SELECT id, coalesce(nullif(id, 1), (SELECT count(*) FROM jsonb_array_elements(doc))) FROM links ORDER BY 1;
SELECT id, coalesce(nullif(id, 1), (SELECT i.id FROM items i WHERE i.id = 1 OR l.id > 1)) FROM links l ORDER BY 1;
\echo a subquery that becomes a join
SELECT id, CASE WHEN grade = 1 THEN (SELECT i.id FROM items i WHERE i.grade = l.grade) END FROM links l ORDER BY 1;
SELECT id, CASE WHEN grade = 1 THEN (SELECT 10 / sum(i.grade) FROM items i WHERE i.grade = l.grade) END FROM links l ORDER BY 1;
SELECT id FROM links l WHERE grade = 0 OR (SELECT i.id FROM items i WHERE i.grade = l.grade) = 1 ORDER BY 1;
\echo a guard that reads the other side of a join
SELECT a.id, b.id FROM links a LEFT JOIN links b ON b.id = a.id + 1 AND (b.kind = 'url' OR (SELECT grade FROM items WHERE id = a.id) > 0) ORDER BY 1;
SELECT a.id FROM links a JOIN links b ON b.id = a.id + 1 AND coalesce(nullif(a.grade, 0), (SELECT id FROM items WHERE id = b.id)) > 1;
\echo a guard within a branch whose condition cannot be repeated
SELECT id, CASE WHEN grade <> (SELECT min(grade) FROM items)
    THEN coalesce(10 / grade, (SELECT i.id FROM items i WHERE i.id <= l.id ORDER BY 1 LIMIT 1)) END FROM links l ORDER BY 1;
\echo a write
UPDATE links SET grade = CASE kind WHEN 'item' THEN (SELECT grade + 5 FROM items WHERE id = ref::int) ELSE grade END;
SELECT id, grade FROM links ORDER BY 1;
\echo a branch that is taken still fails
SELECT CASE kind WHEN 'url' THEN (SELECT grade FROM items WHERE id = ref::int) END FROM links;
SELECT coalesce(kind::text, (SELECT i.id::text FROM items i WHERE i.grade = l.grade)) FROM links l;
