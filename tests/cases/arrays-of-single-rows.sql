-- Each row of a loop is a slice of a batch. Converting the items of the whole batch for each row would take many minutes.
CREATE TYPE pair AS (n int, tags text[]);
CREATE TABLE t AS SELECT g id, ARRAY(SELECT g * h / 4.0 FROM generate_series(1, 40) h) numbers, ARRAY[(g, ARRAY['a' || g, 'b'])::pair] pairs
FROM generate_series(1, 2000) g;
CREATE FUNCTION digest_of_rows() RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    r record;
    digest text := '';
BEGIN
    FOR r IN SELECT * FROM t ORDER BY id LOOP
        digest := md5(digest || to_jsonb(r) || array_to_string(r.numbers, ',') || (r.numbers @> ARRAY[5.0]));
    END LOOP;
    RETURN digest;
END $$;
SELECT digest_of_rows();
SELECT id / 700, sum(halves) FROM (SELECT id, avg(ARRAY[id % 8, 2]::halfvec) OVER (ORDER BY id ROWS 1 PRECEDING) halves FROM t WHERE id % 100 < 2) s
GROUP BY 1 ORDER BY 1;
