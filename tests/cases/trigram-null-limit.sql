-- set_limit of a NULL that is not a constant returns NULL and keeps the threshold.
CREATE EXTENSION pg_trgm;
CREATE TABLE limits (id int, value real);
INSERT INTO limits VALUES (1, 0.5), (2, NULL);
SELECT set_limit(value) FROM limits WHERE id = 1;
SELECT set_limit(value) IS NULL FROM limits WHERE id = 2;
SELECT show_limit();
