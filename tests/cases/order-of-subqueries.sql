-- A query without ORDER BY keeps the order of a sorted subquery through joins and other subqueries.
CREATE TABLE docs (id int PRIMARY KEY, owner int, title text, v vector(2));
INSERT INTO docs SELECT i, i % 10, 'doc ' || i, ARRAY[i * 37 % 101, 0] FROM generate_series(1, 100) i;
CREATE TABLE owners (owner int PRIMARY KEY, name text);
INSERT INTO owners SELECT i, 'owner ' || i FROM generate_series(0, 9) i;
CREATE FUNCTION nearest(q vector) RETURNS TABLE (id int, owner int) LANGUAGE sql STABLE AS 'SELECT id, owner FROM docs ORDER BY v <-> q';
CREATE VIEW newest AS SELECT id, owner FROM docs ORDER BY title DESC;
ANALYZE;
-- These plans of PostgreSQL keep the order too.
SET enable_hashjoin = off;
SET enable_mergejoin = off;

SELECT id, name FROM nearest('[0,0]') JOIN owners USING (owner) LIMIT 5;
SELECT id FROM nearest('[0,0]') WHERE owner IN (SELECT owner FROM owners WHERE name < 'owner 5') LIMIT 5;
SELECT id FROM nearest('[0,0]') n WHERE EXISTS (SELECT FROM owners o WHERE o.owner = n.owner AND name > 'owner 4') LIMIT 3 OFFSET 2;
SELECT id, (SELECT name FROM owners o WHERE o.owner = n.owner) FROM nearest('[0,0]') n LIMIT 5;
SELECT (SELECT id FROM nearest('[0,0]') n WHERE n.owner = o.owner LIMIT 1) FROM owners o ORDER BY owner;
SELECT s.id FROM (SELECT v FROM docs WHERE id = 30) q, LATERAL (SELECT id FROM docs ORDER BY v <-> q.v) s LIMIT 5;
SELECT id, name FROM newest JOIN owners USING (owner) LIMIT 4;
WITH best AS (SELECT id FROM docs ORDER BY v <-> '[200,0]' LIMIT 4) SELECT id, title FROM best LEFT JOIN docs USING (id);
SELECT json_agg(r) FROM (SELECT id, name FROM (SELECT * FROM docs ORDER BY 1 - (v <-> '[0,0]') DESC LIMIT 3) d LEFT JOIN owners USING (owner)) r;

-- Keys that are not sorted by their stored form.
SELECT id FROM (SELECT id, owner FROM docs ORDER BY v DESC LIMIT 3) d LEFT JOIN owners USING (owner);
SELECT id FROM (SELECT id, owner FROM docs ORDER BY nullif(id, 7) * interval '13 hours' DESC LIMIT 3) d LEFT JOIN owners USING (owner);
SELECT id FROM (SELECT id, owner FROM docs ORDER BY to_jsonb(id), id / 3.0 LIMIT 11 OFFSET 8) d LEFT JOIN owners USING (owner) LIMIT 3;

PREPARE page(vector, int) AS SELECT id FROM nearest($1) JOIN owners USING (owner) LIMIT $2;
EXECUTE page('[0,0]', 2);
EXECUTE page('[200,0]', 2);
EXECUTE page('[0,0]', 3);

-- An inherited order is inherited again.
CREATE VIEW named AS SELECT id, name FROM newest JOIN owners USING (owner);
SELECT * FROM named LIMIT 3;
SELECT row_to_json(z) FROM (SELECT n.id, title FROM named n LEFT JOIN docs USING (id) LIMIT 2) z;
WITH a AS (SELECT id, (SELECT 1) FROM named), b AS (SELECT id FROM a LEFT JOIN docs USING (id)) SELECT * FROM b LIMIT 3;
SELECT * FROM (newest LEFT JOIN owners USING (owner)) j LIMIT 2;
