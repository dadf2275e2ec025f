-- The whole row of a join with an alias keeps the fields that it had when the view was created.
CREATE TABLE a (x int, y int);
CREATE TABLE b (x int, z int, list int[]);
INSERT INTO a VALUES (1, 2), (4, 5);
INSERT INTO b VALUES (1, 3, '{7}');
CREATE VIEW as_json AS SELECT to_jsonb(j) AS whole, j::text AS text FROM (a JOIN b USING (x)) j;
CREATE VIEW with_star AS SELECT jsonb_agg(j.* ORDER BY y) FROM (a LEFT JOIN b ON a.x = b.x) j (first);
CREATE VIEW padded AS SELECT o.x, to_json(j)::text FROM a o LEFT JOIN (a FULL JOIN b USING (x)) j ON j.z = o.x + 2;
CREATE VIEW correlated AS SELECT to_jsonb(j) FROM b o, (a CROSS JOIN unnest(o.list) AS u (item)) j;
CREATE VIEW nested AS SELECT to_jsonb(k) FROM ((a JOIN b USING (x)) j CROSS JOIN (VALUES (9)) v (nine)) k;
ALTER TABLE a RENAME COLUMN y TO renamed;
SELECT * FROM as_json;
ALTER TABLE a ADD COLUMN added int DEFAULT 8;
ALTER TABLE b ADD COLUMN other text;
ALTER TABLE b RENAME COLUMN z TO later;
SELECT * FROM as_json;
SELECT * FROM with_star;
SELECT * FROM padded ORDER BY x;
SELECT * FROM correlated ORDER BY 1;
SELECT * FROM nested;
ALTER TABLE a DROP COLUMN added;
SELECT * FROM as_json;

-- So does the whole row of a subquery or a WITH query, whatever has named its columns.
CREATE TYPE state AS ENUM ('new');
CREATE TABLE t (id int PRIMARY KEY, name text);
CREATE VIEW by_type AS SELECT to_jsonb(s), s.* FROM (SELECT 'new'::state) s;
CREATE FUNCTION added() RETURNS jsonb BEGIN ATOMIC
    WITH i AS (INSERT INTO t VALUES (1, 'one') RETURNING *) SELECT to_jsonb(i) FROM i;
END;
ALTER TYPE state RENAME TO phase;
ALTER TABLE t RENAME COLUMN name TO title;
SELECT * FROM by_type;
SELECT added();

-- The row of a table gains columns, also where its primary key makes it a group.
CREATE TABLE keys (id int PRIMARY KEY);
INSERT INTO keys VALUES (1);
CREATE VIEW grouped AS SELECT to_jsonb(keys) AS whole, count(*) FROM keys, a GROUP BY keys.id;
CREATE VIEW titles AS SELECT to_jsonb(t) AS whole, count(*) FROM t, a GROUP BY t.id;
ALTER TABLE keys ADD COLUMN extra int;
ALTER TABLE t ADD COLUMN extra int;
SELECT * FROM grouped, titles;
ALTER TABLE t DROP COLUMN extra;
SELECT * FROM titles;
ALTER TABLE t DROP CONSTRAINT t_pkey;
