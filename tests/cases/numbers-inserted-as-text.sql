-- A number that is inserted into a text column has the text of its value.
CREATE TABLE t (id int, a text, b varchar);
INSERT INTO t VALUES (1, -007, -010), (2, 007, -0), (3, -70, -00);
SELECT * FROM t ORDER BY id;
