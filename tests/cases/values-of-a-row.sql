-- `relation.*` in VALUES stands for the columns of the relation.
CREATE TABLE t (a int, b text);
CREATE TABLE log (at int, a int, b text);
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO log VALUES (1, NEW.*);
    INSERT INTO log SELECT * FROM (VALUES (2, NEW.*), (3, 0, 'other')) v;
    RETURN NEW;
END $$;
CREATE TRIGGER noted AFTER INSERT ON t FOR EACH ROW EXECUTE FUNCTION note();
INSERT INTO t VALUES (7, 'x');
SELECT * FROM log ORDER BY at;
SELECT v.* FROM t, LATERAL (VALUES (t.*), (8, 'y')) v ORDER BY 1;
SELECT v.* FROM t, LATERAL (VALUES (t.*), (8)) v;
SELECT v.* FROM t, LATERAL (VALUES (ROW(t.*))) v;
CREATE TABLE nothing ();
INSERT INTO nothing DEFAULT VALUES;
SELECT count(*) FROM nothing n, LATERAL (VALUES (n.*)) v;
CREATE VIEW spelled AS SELECT v.* FROM t, LATERAL (VALUES (t.*, 1)) v;
ALTER TABLE t ADD c int;
ALTER TABLE t RENAME a TO z;
SELECT * FROM spelled;
MERGE INTO log USING (SELECT 9 AS a, 'z' AS b) s ON false WHEN NOT MATCHED THEN INSERT VALUES (4, s.*);
SELECT * FROM log WHERE at = 4;
