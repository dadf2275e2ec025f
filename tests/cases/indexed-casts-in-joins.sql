-- A cast may go below a join only if an index has computed it for all rows. The others stay behind the conditions before them.
CREATE TABLE kinds (id int PRIMARY KEY, is_numeric bool);
CREATE TABLE items (id int PRIMARY KEY, kind int, meta jsonb);
INSERT INTO kinds VALUES (0, true), (1, false);
INSERT INTO items SELECT i, i % 2, jsonb_build_object('year', 2000 + i % 10, 'size', i) FROM generate_series(1, 3000) i;
INSERT INTO items VALUES (0, 0, '{}');
CREATE INDEX ON items (((meta->>'year')::int));
SELECT count(*) FROM items i JOIN kinds k ON k.id = i.kind WHERE k.is_numeric AND (i.meta->>'year')::int = 2004;
SELECT count(*) FROM kinds k JOIN items i ON k.id = i.kind AND k.is_numeric AND (meta->>'year')::int IN (2002, 2003, 2004);
SELECT k.id, count(i.id) FROM kinds k LEFT JOIN items i ON k.id = i.kind AND k.is_numeric AND (meta->>'year')::int > 2006 GROUP BY 1 ORDER BY 1;
SELECT count(*) FROM items i LEFT JOIN kinds k ON k.id = i.kind WHERE k.is_numeric AND (meta->>'year')::int IS NULL;
SELECT count(*) FROM kinds k LEFT JOIN items i ON k.id = i.id - 5000 WHERE k.is_numeric AND (meta->>'year')::int IS NULL;
SELECT count(*) FROM items a JOIN items b ON a.id = b.id + 1 WHERE a.kind = 0 AND (b.meta->>'year')::int = 2003;
