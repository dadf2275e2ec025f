-- ALTER TABLE leaves no row that violates a valid constraint, and does not check those that are NOT VALID.
CREATE TABLE t (id int);
INSERT INTO t VALUES (1);
ALTER TABLE t ADD tenant text NOT NULL DEFAULT current_setting('app.tenant', true);
ALTER TABLE t ADD code varchar(5) NOT NULL DEFAULT NULL::varchar;
ALTER TABLE t ADD k int PRIMARY KEY DEFAULT nullif(1, 1);
SELECT * FROM t;
