-- A statement is checked against the privileges and the policies of the table that it names, not those of its partitions or parents.
SET ROLE keeper
CREATE TABLE events (tenant int, id int, size int CHECK (size > 0), PRIMARY KEY (tenant, id)) PARTITION BY LIST (tenant)
CREATE TABLE events_1 PARTITION OF events FOR VALUES IN (1)
CREATE TABLE events_2 (size int CONSTRAINT events_size_check CHECK (size > 0), id int NOT NULL, tenant int NOT NULL)
ALTER TABLE events ATTACH PARTITION events_2 FOR VALUES IN (2, 3)
INSERT INTO events VALUES (1, 1, 10), (1, 2, 20), (2, 3, 30), (3, 4, 40)
GRANT ALL ON events TO ann, auditor
GRANT SELECT, INSERT ON events_2 TO ben
ALTER TABLE events ENABLE ROW LEVEL SECURITY
ALTER TABLE events_1 ENABLE ROW LEVEL SECURITY
CREATE POLICY own ON events TO ann USING (tenant = current_setting('app.tenant')::int)
CREATE POLICY small ON events TO auditor USING (size < 35)
RESET ROLE
SET app.tenant = 2
-- for keeper ann ben auditor
SELECT * FROM events
SELECT * FROM events_1
SELECT * FROM events_2
SELECT id FROM events WHERE 1 / (id - 4) IS NOT NULL AND tenant > 1
SELECT id FROM events FOR UPDATE
INSERT INTO events VALUES (1, 9, 1)
INSERT INTO events VALUES (2, 9, 1) RETURNING *
INSERT INTO events VALUES (1, 9, 0)
INSERT INTO events VALUES (2, 3, 1)
INSERT INTO events VALUES (3, 4, 1) ON CONFLICT (tenant, id) DO UPDATE SET size = 2 RETURNING *
INSERT INTO events_2 (tenant, id, size) VALUES (3, 9, 1)
UPDATE events SET size = size + 1 RETURNING *
UPDATE events SET tenant = 1 WHERE id = 3 RETURNING *
DELETE FROM events RETURNING *
-- end
SET app.tenant = 1
ALTER TABLE events DISABLE ROW LEVEL SECURITY
-- for ann
SELECT * FROM events
INSERT INTO events VALUES (1, 9, 0)
INSERT INTO events VALUES (7, 9, 1)
INSERT INTO events VALUES (2, 3, 1)
-- end
