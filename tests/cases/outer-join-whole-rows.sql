-- A row whose columns are all NULL is a value. Only the row that an outer join has not found is NULL.
CREATE TABLE clients (id int PRIMARY KEY, name text);
CREATE TABLE projects (id int PRIMARY KEY, client int);
CREATE TABLE loose (project int, note text);
INSERT INTO clients VALUES (1, 'one'), (2, NULL);
INSERT INTO projects VALUES (1, 1), (2, 2), (3, NULL);
INSERT INTO loose VALUES (1, 'a'), (NULL, NULL);
CREATE VIEW names AS SELECT name FROM clients;

-- PostgREST embeds a parent in this way.
PREPARE embedded(int) AS
SELECT coalesce(json_agg(t), '[]')::jsonb FROM (
    SELECT p.id, row_to_json(c.*)::jsonb AS client FROM projects p
    LEFT JOIN LATERAL (SELECT clients.name FROM clients WHERE clients.id = p.client LIMIT 5 OFFSET 0) AS c ON true
    WHERE p.id >= $1 ORDER BY p.id) t;
EXECUTE embedded(1);
EXECUTE embedded(2);
VACUUM;
EXECUTE embedded(1);
SELECT p.id FROM projects p LEFT JOIN LATERAL (SELECT name FROM clients WHERE id = p.client) c ON true
WHERE c IS DISTINCT FROM NULL ORDER BY 1;
SELECT p.id FROM projects p LEFT JOIN LATERAL (SELECT name FROM clients WHERE id = p.client) c ON true
WHERE c IS NOT DISTINCT FROM NULL ORDER BY 1;
SELECT p.id, c, c IS NULL, c IS NOT NULL, (c).name, c.*, (SELECT to_jsonb(c))
FROM projects p LEFT JOIN LATERAL (SELECT name FROM clients WHERE id = p.client) c ON true ORDER BY 1;
SELECT count(c), count(c.*), count(c.name), jsonb_agg(c ORDER BY p.id), array_agg(c.* ORDER BY p.id)
FROM projects p LEFT JOIN LATERAL (SELECT name FROM clients WHERE id = p.client) c ON true;
SELECT p.id FROM projects p LEFT JOIN LATERAL (SELECT name FROM clients WHERE id = p.client) c ON true
ORDER BY c NULLS FIRST, p.id;
SELECT c, count(*) FROM projects p LEFT JOIN LATERAL (SELECT name FROM clients WHERE id = p.client) c ON true
GROUP BY c ORDER BY c;

-- Tables, views and WITH queries, on either side.
SELECT p.id, to_jsonb(l) FROM projects p LEFT JOIN loose l ON coalesce(l.project, 2) = p.id ORDER BY 1;
SELECT p.id, to_jsonb(l) FROM loose l RIGHT JOIN projects p ON coalesce(l.project, 2) = p.id ORDER BY 1;
SELECT p.id, to_jsonb(n) FROM projects p LEFT JOIN names n ON n.name IS NULL AND p.id = 2 ORDER BY 1;
WITH w AS (SELECT note FROM loose) SELECT p.id, w FROM projects p LEFT JOIN w ON w.note IS NULL AND p.id = 2 ORDER BY 1;
SELECT l::text, n::text FROM loose l FULL JOIN names n ON l.note = n.name ORDER BY 1, 2;
SELECT p.id, l, n FROM projects p LEFT JOIN (loose l JOIN names n ON l.note IS NULL AND n.name IS NULL) ON p.id = 2 ORDER BY 1;
SELECT p.id, l, n FROM projects p LEFT JOIN (loose l LEFT JOIN names n ON l.note = 'a' AND n.name IS NULL) ON p.id = 2 ORDER BY 1, l.note;
SELECT p.id, j FROM projects p LEFT JOIN (loose l JOIN names n ON l.note IS NULL AND n.name IS NULL) j ON p.id = 2 ORDER BY 1;
SELECT *, l FROM (SELECT id AS project FROM projects) p NATURAL LEFT JOIN loose l ORDER BY 1;
SELECT p.id, r FROM projects p LEFT JOIN jsonb_to_recordset('[{}]') AS r(a int, b int) ON p.id = 1 ORDER BY 1;
SELECT p.id, to_jsonb(e) FROM projects p LEFT JOIN (SELECT) e ON p.id = 1 ORDER BY 1;
SELECT p.id, l FROM projects p LEFT JOIN loose l ON coalesce(l.project, 2) = p.id ORDER BY 1 FOR UPDATE OF p;
SELECT l FROM projects p LEFT JOIN loose l ON false GROUP BY l.note;

-- Definitions and writes.
CREATE VIEW notes AS SELECT p.id, to_jsonb(l) AS note FROM projects p LEFT JOIN loose l ON coalesce(l.project, 2) = p.id;
ALTER TABLE loose RENAME note TO body;
SELECT * FROM notes ORDER BY 1;
CREATE TABLE copies (id int, note jsonb);
INSERT INTO copies SELECT id FROM projects;
UPDATE copies SET note = to_jsonb(l) FROM projects p LEFT JOIN loose l ON coalesce(l.project, 2) = p.id WHERE copies.id = p.id;
SELECT * FROM copies ORDER BY 1;
DELETE FROM copies USING projects p LEFT JOIN names n ON n.name IS NULL AND p.id = 2 WHERE copies.id = p.id AND n IS DISTINCT FROM NULL
RETURNING *, n;
MERGE INTO loose l USING (VALUES (1), (2)) s(n) ON coalesce(l.project, 2) = s.n
WHEN MATCHED THEN UPDATE SET body = l::text WHEN NOT MATCHED THEN INSERT VALUES (s.n);
SELECT * FROM loose ORDER BY 1;

-- The constant column needs no privilege of its own.
DROP ROLE IF EXISTS reader_of_whole_rows;
CREATE ROLE reader_of_whole_rows;
GRANT SELECT ON projects TO reader_of_whole_rows;
GRANT SELECT (project) ON loose TO reader_of_whole_rows;
SET ROLE reader_of_whole_rows;
SELECT count(l.*) FROM projects p LEFT JOIN loose l ON l.project = p.id;
RESET ROLE;
GRANT SELECT (body) ON loose TO reader_of_whole_rows;
SET ROLE reader_of_whole_rows;
SELECT count(l.*), count(l) FROM projects p LEFT JOIN loose l ON l.project = p.id;
RESET ROLE;
DROP OWNED BY reader_of_whole_rows;
DROP ROLE reader_of_whole_rows;

-- A function of the row, written as its field.
CREATE TABLE remarks (k int, note text);
INSERT INTO remarks VALUES (NULL, NULL);
CREATE FUNCTION is_there(remarks) RETURNS boolean LANGUAGE sql STRICT AS 'SELECT true';
SELECT n, r.is_there FROM generate_series(1, 2) n LEFT JOIN remarks r ON n = 1 ORDER BY n;
