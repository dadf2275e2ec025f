-- CREATE TABLE AS and SELECT INTO take parameters.
CREATE TABLE source (id int, s text);
INSERT INTO source VALUES (1, 'a'), (2, 'b''c');
DO $$ BEGIN
    EXECUTE 'CREATE TEMP TABLE by_execute AS SELECT *, $2 AS n FROM source WHERE s = $1' USING 'b''c', 1.50;
END $$;
SELECT *, pg_typeof(n) FROM by_execute;
DO $$ BEGIN EXECUTE 'CREATE TABLE too_few AS SELECT $2' USING 1; END $$;

-- A row assignment takes the columns of a star.
UPDATE source SET (id, s) = (SELECT * FROM jsonb_populate_record(source, '{"s": "patched"}')) WHERE id = 1 RETURNING *;
UPDATE source SET (id, s) = (SELECT *, 1 FROM source LIMIT 1);
CREATE UNIQUE INDEX ON source (id);
INSERT INTO source VALUES (2, 'new') ON CONFLICT (id) DO UPDATE SET (id, s) = (SELECT excluded.*) RETURNING *;
