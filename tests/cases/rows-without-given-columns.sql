-- COPY counts and stores the rows of a table that has no column to copy
CREATE TABLE computed (a int GENERATED ALWAYS AS (7) STORED);
COPY computed FROM STDIN;


\.
COPY computed FROM STDIN (FORMAT csv);

\.
SELECT count(*), sum(a) FROM computed;
