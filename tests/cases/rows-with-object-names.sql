-- A row reads the names in its fields of regclass and its relatives, as it prints them.
CREATE TABLE t (a int);
CREATE TYPE ref AS (r regclass, n int);
CREATE TYPE nested AS (one ref, types regtype[], o oid, v varchar(3), at timestamp(0));
SELECT '(t,1)'::ref, '(,)'::ref, '(-,1)'::ref, '{"(t,2)",NULL}'::ref[];
SELECT '("(t,1)","{int4,text}",7,abc,2020-01-01 10:00:00.7)'::nested;
SELECT '(absent,1)'::ref;
SELECT '(,,t,,)'::nested;
SELECT '(,,,abcd,)'::nested;
CREATE TABLE holder (id int, one ref, many ref[], deep nested, r regclass, rs regclass[]);
INSERT INTO holder (id, one, many) VALUES (1, '(t,1)', '{"(public.t,2)"}');
COPY holder FROM STDIN;
2	(t,3)	{"(holder,4)",NULL}	("(t,5)",{int4},7,abc,"2020-01-01 10:00:00")	t	{t,NULL}
3	\N	{}	(,,,,)	\N	\N
\.
PREPARE put (ref) AS INSERT INTO holder (id, one) VALUES (4, $1);
EXECUTE put ('(holder,6)');
SELECT * FROM holder ORDER BY id;
SELECT one::text::ref FROM holder ORDER BY id;
SELECT json_populate_record(NULL::ref, '{"r": "t", "n": 8}');
-- A stored constant follows its object, and is printed with the name.
CREATE VIEW constant AS SELECT '(t,1)'::ref AS one;
CREATE TABLE defaults (one ref DEFAULT '(t,1)');
CREATE DOMAIN filled AS ref DEFAULT '(t,2)';
CREATE TABLE others (a filled, b ref DEFAULT ROW('t', 3), c ref[] DEFAULT '{"(t,4)"}', d ref GENERATED ALWAYS AS ('(t,5)') STORED);
ALTER TABLE t RENAME TO renamed;
INSERT INTO others DEFAULT VALUES RETURNING *;
INSERT INTO defaults DEFAULT VALUES;
SELECT * FROM constant, defaults;
SELECT pg_get_viewdef('constant') LIKE '%''(renamed,1)''::ref%';
SET search_path = '';
SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adrelid = 'public.defaults'::regclass;
