-- The option DEFAULT of COPY names a text that stands for a column's default.
CREATE DOMAIN seven AS int NOT NULL DEFAULT 7;
CREATE TABLE t (id serial, label text NOT NULL DEFAULT 'none', n seven, v vector(2) DEFAULT '[1,2]', plain int);
COPY t FROM STDIN (DEFAULT '\D');
\D	a	1	[3,4]	1
10	\D	\D	\D	\N
\D	\\D	\D	\N	3
\.
COPY t (label, id) FROM STDIN (FORMAT csv, HEADER, DEFAULT 'default') WHERE label <> 'skipped';
default,default
"default",default
default,20
skipped,21
\.
COPY t (label) FROM STDIN (FORMAT csv, NULL 'null', DEFAULT '');

""
\.
SELECT * FROM t ORDER BY id;
COPY t (plain) FROM STDIN (DEFAULT '\D');
\D
\.
COPY t TO STDOUT (DEFAULT '\D');
COPY t FROM STDIN (FORMAT binary, DEFAULT '\D');
COPY t FROM STDIN (DEFAULT '\N');
COPY t FROM STDIN (DEFAULT E'\n');
COPY t FROM STDIN (FORMAT csv, DEFAULT 'a,b');
COPY t FROM STDIN (FORMAT csv, DEFAULT 'a"b');

-- A default that reads the table sees the earlier rows.
CREATE TABLE counted (n bigint);
CREATE FUNCTION rows_so_far() RETURNS bigint LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT count(*) FROM counted); END';
ALTER TABLE counted ALTER n SET DEFAULT rows_so_far();
COPY counted FROM STDIN (DEFAULT '?');
?
50
?
\.
SELECT * FROM counted ORDER BY 1;
