SELECT 'timestamp(6) with time zone'::regtype, 'TIME (3)  WITH TIME ZONE'::regtype, 'timestamp(0) without time zone'::regtype;
SELECT 'float(24)'::regtype, 'float(25)'::regtype, 'character varying(20)'::regtype, 'numeric(5, 2)'::regtype, 'interval(3)'::regtype;
SELECT to_regtype('int[][]'), to_regtype('int[3]'), to_regtype('int ARRAY'), to_regtype('text array[2]'), to_regtype('varchar(3) []');
SELECT 'timestamp(6) with time zone[]'::regtype, to_regtype('nothing[2]');
CREATE TYPE "odd, (name" AS ENUM ('a');
CREATE FUNCTION priced(numeric, timestamptz, "odd, (name") RETURNS int LANGUAGE sql AS 'SELECT 1';
SELECT to_regprocedure('priced(numeric(5,2), timestamp(3) with time zone, "odd, (name")');
