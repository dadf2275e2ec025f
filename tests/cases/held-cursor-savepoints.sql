-- A cursor WITH HOLD outlives later transactions that release a savepoint and roll back.
DECLARE c CURSOR WITH HOLD FOR SELECT n FROM generate_series(1, 3) n ORDER BY n;
FETCH c;
BEGIN;
SAVEPOINT s;
RELEASE s;
ROLLBACK;
FETCH c;
CLOSE c;
