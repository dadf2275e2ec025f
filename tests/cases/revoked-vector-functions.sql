-- pgvector overloads sum and avg, and a REVOKE of its functions leaves those of pg_catalog alone.
CREATE ROLE vector_caller;
REVOKE ALL ON ALL FUNCTIONS IN SCHEMA public FROM PUBLIC;
SET ROLE vector_caller;
SELECT sum(n), avg(n)::int, sum(sum(n)) OVER () FROM generate_series(1, 3) n;
SELECT sum('[1,2]'::vector);
SELECT avg('[1,2]'::vector) OVER ();
RESET ROLE;
DROP ROLE vector_caller;
