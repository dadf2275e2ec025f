-- EXPLAIN ANALYZE runs a statement that writes, with its triggers, checks and privileges. The plans themselves are not compared.
CREATE TABLE parent (id int PRIMARY KEY, n int);
CREATE TABLE child (parent int REFERENCES parent ON DELETE CASCADE);
CREATE TABLE log (event text);
CREATE FUNCTION logged() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN INSERT INTO log VALUES (TG_OP); RETURN NULL; END$$;
CREATE TRIGGER logged AFTER INSERT OR UPDATE OR DELETE ON parent FOR EACH ROW EXECUTE FUNCTION logged();
CREATE FUNCTION first_line(statement text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE line text;
BEGIN EXECUTE statement INTO line; RETURN substring(line FROM '^\w+ on \w+'); END$$;
SELECT first_line('EXPLAIN INSERT INTO parent VALUES (9, 9)');
SELECT first_line('EXPLAIN ANALYZE INSERT INTO parent VALUES (1, 0) RETURNING id');
SELECT first_line('EXPLAIN (ANALYZE) INSERT INTO parent SELECT i, 0 FROM generate_series(2, 3) i');
SELECT first_line('EXPLAIN (ANALYZE false) DELETE FROM parent');
INSERT INTO child VALUES (1), (2);
SELECT first_line('EXPLAIN ANALYZE UPDATE parent SET n = n + 1 WHERE id > 1');
SELECT first_line('EXPLAIN ANALYZE MERGE INTO parent USING (VALUES (3), (4)) v (id) ON parent.id = v.id
    WHEN MATCHED THEN UPDATE SET n = 7 WHEN NOT MATCHED THEN INSERT VALUES (v.id, 8)');
SELECT first_line('EXPLAIN ANALYZE WITH gone AS (SELECT 1 AS id) DELETE FROM parent WHERE id IN (TABLE gone)');
SELECT * FROM parent ORDER BY id;
TABLE child;
SELECT event, count(*) FROM log GROUP BY 1 ORDER BY 1;
EXPLAIN ANALYZE INSERT INTO child VALUES (99);
EXPLAIN ANALYZE INSERT INTO parent VALUES (2, 0);
BEGIN READ ONLY;
SELECT first_line('EXPLAIN DELETE FROM parent');
EXPLAIN ANALYZE DELETE FROM parent;
ROLLBACK;
BEGIN;
SELECT first_line('EXPLAIN ANALYZE DELETE FROM parent');
SELECT count(*) FROM parent;
ROLLBACK;
SELECT count(*) FROM parent;
