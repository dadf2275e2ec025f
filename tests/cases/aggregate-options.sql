-- CREATE AGGREGATE keeps PARALLEL for dumps, and reads each spelling of a false option.
CREATE FUNCTION plus(int, int) RETURNS int LANGUAGE sql AS 'SELECT $1 + $2';
CREATE FUNCTION twice(int) RETURNS int LANGUAGE sql AS 'SELECT $1 * 2';
CREATE AGGREGATE total_a (int) (STYPE = int, SFUNC = plus, PARALLEL = SAFE);
CREATE AGGREGATE total_b (int) (STYPE = int, SFUNC = plus, PARALLEL = 'restricted');
CREATE AGGREGATE total_c (int) (STYPE = int, SFUNC = plus, PARALLEL = unsafe);
CREATE AGGREGATE total_d (int) (STYPE = int, SFUNC = plus, PARALLEL = perhaps);
CREATE AGGREGATE total_e (int) (STYPE = int, SFUNC = plus, INITCOND = '0', FINALFUNC = twice, FINALFUNC_EXTRA = off);
SELECT proname, proparallel FROM pg_proc WHERE proname LIKE 'total\_%' ORDER BY 1;
SELECT total_e(n) FROM generate_series(1, 3) n;
