-- A scan skips the vectors that a statement only tests for NULL. The answers are model-labelled, as PostgreSQL has no such plans.
CREATE TABLE items (id int, v vector(2));
CREATE TABLE owners (id int);
INSERT INTO items SELECT i, ARRAY[i, 0] FROM generate_series(1, 10) i;
CREATE FUNCTION skips_vectors(query text) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE line text;
BEGIN
    FOR line IN EXECUTE 'EXPLAIN (VERBOSE) ' || query LOOP
        IF line LIKE '%only NULLs of=v%' THEN RETURN true; END IF;
    END LOOP;
    RETURN false;
END $$;
SELECT skips_vectors('SELECT count(v) FROM items');
SELECT skips_vectors('SELECT id, v IS NULL FROM items');
SELECT skips_vectors('SELECT id, count(*) FILTER (WHERE v IS NOT NULL) FROM items GROUP BY id');
SELECT skips_vectors('SELECT count(v) FROM owners LEFT JOIN items USING (id)');
SELECT skips_vectors('SELECT count(v), avg(v) FROM items');
SELECT skips_vectors('SELECT v, v IS NULL FROM items');
