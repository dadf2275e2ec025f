-- EXPLAIN says why an aggregate with a FILTER uses no vector index. The answer is model-labelled, as PostgreSQL has no such line.
CREATE TABLE items (id int, v vector(2));
INSERT INTO items SELECT i, ARRAY[i, 0] FROM generate_series(1, 10) i;
CREATE INDEX ON items USING hnsw (v vector_l2_ops);
CREATE FUNCTION plan_of(query text) RETURNS SETOF text LANGUAGE plpgsql AS $$
DECLARE line text;
BEGIN
    FOR line IN EXECUTE 'EXPLAIN ' || query LOOP
        RETURN NEXT line;
    END LOOP;
END $$;
SELECT count(*) FROM plan_of($q$ SELECT min(v <-> '[1,1]') FILTER (WHERE id > 1) FROM items $q$) line WHERE line LIKE 'No index searches items%';
