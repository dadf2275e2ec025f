-- The defaults of a row take all their values from a sequence before those of the next row take any.
CREATE SEQUENCE s;
CREATE TABLE pairs (a int DEFAULT nextval('s'), b int DEFAULT nextval('s'), n int);
INSERT INTO pairs (n) VALUES (1), (2);
INSERT INTO pairs (n) SELECT generate_series(3, 4);
COPY pairs (n) FROM STDIN;
7
8
\.
INSERT INTO pairs (a, n) VALUES (0, 9), (0, 10);
SELECT * FROM pairs ORDER BY n;
