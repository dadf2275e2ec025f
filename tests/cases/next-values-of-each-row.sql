-- A row takes all its values from a sequence before the next row takes any.
CREATE SEQUENCE s;
SELECT nextval('s'), nextval('s') FROM generate_series(1, 3);
SELECT nextval('s') || '-' || nextval('s') FROM generate_series(1, 2);
SELECT CASE WHEN n % 2 = 0 THEN nextval('s') ELSE -nextval('s') END FROM generate_series(1, 4) n;
VALUES (nextval('s'), nextval('s')), (nextval('s'), nextval('s'));
VALUES (nextval('s'), 'a'), (nextval('s'), 'b');
CREATE TABLE pairs (a int DEFAULT nextval('s'), b int DEFAULT nextval('s'), n int);
INSERT INTO pairs (n) VALUES (1), (2);
INSERT INTO pairs (n) SELECT generate_series(3, 4);
INSERT INTO pairs SELECT nextval('s'), nextval('s'), n FROM generate_series(5, 6) n;
COPY pairs (n) FROM STDIN;
7
8
\.
INSERT INTO pairs (a, n) VALUES (0, 9), (0, 10);
SELECT * FROM pairs ORDER BY n;
UPDATE pairs SET a = nextval('s'), b = nextval('s');
SELECT DISTINCT b - a FROM pairs;
