-- Rows are found by their ctid, as batched deletes and job queues do.
CREATE TABLE events (id int, kind int);
CREATE TABLE parts (id int, kind int) PARTITION BY LIST (kind);
CREATE TABLE part_0 PARTITION OF parts FOR VALUES IN (0);
CREATE TABLE part_1 PARTITION OF parts FOR VALUES IN (1);
INSERT INTO events SELECT i, i % 2 FROM generate_series(1, 1000) i;
INSERT INTO parts SELECT * FROM events;
VACUUM events;
INSERT INTO events VALUES (1001, 1);
WITH gone AS (DELETE FROM events WHERE ctid IN (SELECT ctid FROM events WHERE kind = 1 ORDER BY id DESC LIMIT 300) RETURNING id) SELECT count(*), sum(id) FROM gone;
DELETE FROM events WHERE ctid = ANY (ARRAY(SELECT ctid FROM events WHERE id BETWEEN 255 AND 258 FOR UPDATE SKIP LOCKED)) AND id <> 256 RETURNING id;
UPDATE events SET kind = 2 WHERE ctid = (SELECT ctid FROM events ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED) RETURNING id;
SELECT id FROM events WHERE ctid = (SELECT ctid FROM events WHERE kind = 2) OR (SELECT ctid FROM events WHERE id = 2) = ctid ORDER BY id;
SELECT count(*) FROM events WHERE ctid NOT IN (SELECT ctid FROM events LIMIT 10);
SELECT count(*) FROM events WHERE ctid IN (SELECT ctid FROM events WHERE id < 0 LIMIT 10) OR ctid = (SELECT ctid FROM events WHERE id < 0);
SELECT count(*) FROM events WHERE ctid IN ('(0,0)', '(4000000000,65535)', NULL);
SELECT count(*) FROM parts p WHERE ctid IN (SELECT ctid FROM parts WHERE kind = 1 LIMIT 7) AND kind = 1;
SELECT a.id, b.id FROM events a LEFT JOIN events b ON b.id = a.id + 2000 WHERE a.id = 4 AND b.ctid IS NULL;
BEGIN;
INSERT INTO events VALUES (2000, 3);
SELECT ctid AS place FROM events WHERE id = 2000 \gset
PREPARE at(tid) AS SELECT id FROM events WHERE ctid = $1;
EXECUTE at(:'place');
EXECUTE at('(0,0)');
EXECUTE at(:'place');
SELECT id FROM events WHERE ctid = :'place';
COMMIT;

-- Joins by ctid.
WITH c AS (SELECT ctid FROM events WHERE kind = 0 ORDER BY id LIMIT 3 FOR UPDATE SKIP LOCKED),
  changed AS (UPDATE events SET kind = 4 FROM c WHERE events.ctid = c.ctid RETURNING id) SELECT array_agg(id ORDER BY id) FROM changed;
DELETE FROM events e USING (SELECT max(ctid) AS last FROM events WHERE id IN (10, 2000) GROUP BY id HAVING id = 10) d WHERE e.ctid = d.last RETURNING id;
SELECT count(*), count(e.id), sum(e.id) FROM (SELECT ctid AS place FROM events WHERE id < 20 UNION ALL SELECT ctid FROM events WHERE id < 9
  UNION ALL VALUES (NULL::tid), ('(0,0)'), ('(4000000000,65535)')) s LEFT JOIN events e ON e.ctid = s.place AND e.kind <> 4;
SELECT count(*) FROM events a WHERE id < 30 AND NOT EXISTS (SELECT FROM events b WHERE b.ctid = a.ctid AND b.kind = 1);
SELECT count(*), sum(p.id) FROM (SELECT tableoid, ctid FROM parts WHERE id < 8) s JOIN parts p ON (p.tableoid, p.ctid) = (s.tableoid, s.ctid);
SELECT e.id FROM events s JOIN events e ON e.ctid = s.ctid WHERE s.id < 30 ORDER BY e.id DESC LIMIT 2;
