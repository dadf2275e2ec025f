-- A foreign key may reference a key that a later action of the same ALTER TABLE adds.
CREATE TABLE k (id int, p int);
ALTER TABLE k ADD FOREIGN KEY (p) REFERENCES k (id), ADD PRIMARY KEY (id);
INSERT INTO k VALUES (1, 1);
INSERT INTO k VALUES (2, 3);
SELECT conname FROM pg_constraint WHERE conrelid = 'k'::regclass ORDER BY 1;
