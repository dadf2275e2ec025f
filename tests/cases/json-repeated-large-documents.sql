WITH m AS MATERIALIZED (SELECT jsonb_object_agg(g, 'n' || g) j FROM generate_series(1, 500) g)
SELECT count(j ->> i::text), sum(length(j ->> i::text)), count(*) FILTER (WHERE j ? i::text), count(j #> ARRAY[i::text]), count(j -> i)
FROM generate_series(1, 1000) i, m;
-- Of repeated names in json, the last one counts.
WITH m AS MATERIALIZED (SELECT json_object_agg(g % 300, g) j FROM generate_series(1, 900) g)
SELECT sum((j ->> i::text)::int) FROM generate_series(1, 400) i, m;
-- These documents have one length, and differ only near their ends.
CREATE TABLE d AS SELECT k, jsonb_agg(1000 + g ORDER BY g) || to_jsonb(k) j FROM generate_series(1, 900) g, generate_series(1, 9) k GROUP BY k;
SELECT k, sum((j ->> i)::int), sum(jsonb_array_length(j)), count(j -> 'a') FROM d, generate_series(-951, 950, 50) i GROUP BY k ORDER BY k;
CREATE FUNCTION total(j jsonb) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    total bigint := 0;
BEGIN
    FOR i IN 0..jsonb_array_length(j -> 'items') - 1 LOOP
        total := total + (j -> 'items' ->> i)::int;
        IF i % 100 = 0 THEN
            j := jsonb_set(j, ARRAY['items', (i + 1)::text], '7777', false);
        END IF;
    END LOOP;
    RETURN total;
END $$;
SELECT k, total(jsonb_build_object('items', j)) FROM d WHERE k <= 2 ORDER BY k;
