-- A search that has no row to rank does not raise the error of its query vector.
CREATE TABLE c (id int, model text, v vector(2));
INSERT INTO c VALUES (1, 'a', '[1,2]'), (2, 'a', '[5,5]');
CREATE TABLE q (id int, model text, raw text);
INSERT INTO q VALUES (1, 'a', '[1,1]'), (2, 'none', '');
SELECT q.id, (SELECT id FROM c WHERE length(q.raw) = 5 ORDER BY v <-> q.raw::vector LIMIT 1) FROM q ORDER BY 1;
SELECT q.id, x.id FROM q LEFT JOIN LATERAL (SELECT id FROM c WHERE c.model = q.model ORDER BY v <-> q.raw::vector LIMIT 1) x ON true ORDER BY 1;
SELECT id FROM c WHERE model = 'none' ORDER BY v <-> (SELECT v FROM c) LIMIT 1;
SELECT id FROM c WHERE model = 'a' ORDER BY v <-> (SELECT v FROM c) LIMIT 1;
SELECT q.id, (SELECT id FROM c ORDER BY v <-> q.raw::vector LIMIT 1) FROM q;
