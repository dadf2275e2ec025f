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
-- Recent versions of psql would skip the rest of this file as the data of a COPY FROM STDIN that fails.
\copy t FROM '/dev/null' (FORMAT binary, DEFAULT '\D')
\copy t FROM '/dev/null' (DEFAULT '\N')
\copy t FROM '/dev/null' (DEFAULT E'\n')
\copy t FROM '/dev/null' (FORMAT csv, DEFAULT 'a,b')
\copy t FROM '/dev/null' (FORMAT csv, DEFAULT 'a"b')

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
