-- A change of attributes finds its type among the relations, so an enum earlier in the search path does not hide it.
CREATE SCHEMA north;
CREATE TYPE north.thing AS ENUM ('a');
CREATE TYPE public.thing AS (x int, y int);
SET search_path = north, public;
ALTER TYPE thing RENAME ATTRIBUTE x TO z;
ALTER TYPE thing ADD ATTRIBUTE w text;
ALTER TYPE thing ADD VALUE 'b';
SELECT to_json(ROW(1, 2, 'w')::public.thing), enum_range(NULL::thing);
