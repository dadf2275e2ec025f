-- An index may call a function that takes or returns an enum, as the unique index of River's job table does.
CREATE SCHEMA queue;
CREATE TYPE queue.state AS ENUM ('available', 'running', 'done');
CREATE TABLE job (id int, state queue.state, key bytea, mask bit(8));
CREATE FUNCTION in_mask(mask bit(8), state queue.state) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE state WHEN 'available' THEN get_bit(mask, 7) WHEN 'running' THEN get_bit(mask, 6) ELSE 0 END = 1 $$;
CREATE FUNCTION next_state(queue.state) RETURNS queue.state LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN $1 < 'running' THEN 'running' ELSE 'done' END::queue.state $$;
CREATE UNIQUE INDEX unique_job ON job (key) WHERE key IS NOT NULL AND in_mask(mask, state);
CREATE INDEX ON job (next_state(state));
INSERT INTO job VALUES (1, 'available', 'a', '00000011'), (2, 'done', 'a', '00000011');
INSERT INTO job VALUES (3, 'running', 'a', '00000011');
INSERT INTO job VALUES (4, 'running', 'a', '00000011')
    ON CONFLICT (key) WHERE key IS NOT NULL AND in_mask(mask, state) DO UPDATE SET id = 5 RETURNING id;
VACUUM job;
ALTER TYPE queue.state ADD VALUE 'pending' BEFORE 'available';
INSERT INTO job VALUES (6, 'pending', 'a', '11111111');
INSERT INTO job VALUES (7, 'running', 'a', '00000010');
SELECT id FROM job WHERE next_state(state) = 'running' ORDER BY id;
ALTER TYPE queue.state RENAME VALUE 'pending' TO 'waiting';
UPDATE job SET state = 'done' WHERE id = 5;
INSERT INTO job VALUES (8, 'running', 'a', '00000010');
SELECT id, state, next_state(state) FROM job WHERE next_state(state) = 'done' ORDER BY id;
