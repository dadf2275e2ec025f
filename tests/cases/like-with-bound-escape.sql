-- The escape character of LIKE may be a parameter.
CREATE TABLE t (s text);
INSERT INTO t VALUES ('a%'), ('ab'), ('a\b'), ('a#b');
PREPARE matching AS SELECT array_agg(s ORDER BY s COLLATE "C") FROM t WHERE s LIKE $1 ESCAPE $2;
EXECUTE matching('a#%', '#');
EXECUTE matching('a#%', '!');
EXECUTE matching('a\%', '');
EXECUTE matching('a\%', '\');
EXECUTE matching('a%', NULL);
EXECUTE matching('a%', '##');
PREPARE others(varchar) AS SELECT 'A%' ILIKE 'a#%' ESCAPE $1, 'a%' NOT SIMILAR TO 'a#%' ESCAPE $1;
EXECUTE others('#');
EXECUTE others('!');
PREPARE of_bytes(bytea) AS SELECT 'a%'::bytea LIKE 'a#%'::bytea ESCAPE $1;
EXECUTE of_bytes('#');
PREPARE of_number(int) AS SELECT 'a' LIKE 'a' ESCAPE $1;

-- A cast belongs to the escape character, and not to the match.
PREPARE cast_escape(text) AS SELECT 'a%' LIKE 'a#%' ESCAPE $1::text, 'a%' NOT ILIKE 'A#%' ESCAPE $1::varchar;
EXECUTE cast_escape('#');
EXECUTE cast_escape('!');
SELECT 1 WHERE 'a_' SIMILAR TO 'a#_' ESCAPE '#'::text AND ('a_' LIKE 'a#_' ESCAPE '#')::text = 'true';
SELECT 'a%' LIKE 'a!%' ESCAPE '!'::varchar(1), 'a%' LIKE 'a!%' ESCAPE '!'::char(1), 'a%' LIKE 'a!%' ESCAPE '!'::pg_catalog.text;
