-- A FOR loop over a cursor or over a locking query goes on after COMMIT and ROLLBACK
CREATE TABLE jobs (id int PRIMARY KEY, done int DEFAULT 0);
INSERT INTO jobs SELECT generate_series(1, 12);
DO $$
DECLARE c CURSOR FOR SELECT id FROM jobs ORDER BY id;
BEGIN
    FOR r IN c LOOP
        UPDATE jobs SET done = done + 1 WHERE id = r.id;
        IF r.id % 2 = 0 THEN COMMIT; ELSE ROLLBACK; END IF;
    END LOOP;
END $$;
SELECT string_agg(done::text, '' ORDER BY id) FROM jobs;
CREATE PROCEDURE finish(job int) LANGUAGE plpgsql AS $$
BEGIN
    UPDATE jobs SET done = done + 1 WHERE id = job;
    COMMIT;
END $$;
DO $$
DECLARE r record;
BEGIN
    FOR r IN SELECT id FROM jobs ORDER BY id FOR UPDATE LOOP
        CALL finish(r.id);
    END LOOP;
END $$;
SELECT string_agg(done::text, '' ORDER BY id) FROM jobs;
-- Any other cursor ends with its transaction.
DO $$
DECLARE c CURSOR FOR SELECT id FROM jobs; n int;
BEGIN
    OPEN c;
    COMMIT;
    FETCH c INTO n;
END $$;
-- After COMMIT, a loop's cursor no longer names a stored row.
DO $$
DECLARE c CURSOR FOR SELECT id FROM jobs ORDER BY id FOR UPDATE;
BEGIN
    FOR r IN c LOOP
        UPDATE jobs SET done = 9 WHERE CURRENT OF c;
        COMMIT;
    END LOOP;
END $$;
SELECT id FROM jobs WHERE done = 9;
