-- EXCLUDE constraints: their errors, ON CONFLICT, deferral, the catalogs, and the DDL that concerns them.
SET timezone = 'UTC';
CREATE FUNCTION try(statement text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE detail text; name text;
BEGIN
    EXECUTE statement;
    RETURN 'ok';
EXCEPTION WHEN exclusion_violation THEN
    GET STACKED DIAGNOSTICS detail = PG_EXCEPTION_DETAIL, name = CONSTRAINT_NAME;
    RETURN SQLERRM || ' / ' || detail || ' / ' || name;
END $$;
CREATE TABLE b (room int, during int4range, EXCLUDE USING gist (room WITH =, during WITH &&));
CREATE EXTENSION btree_gist;
CREATE TABLE b (id serial PRIMARY KEY, room int, during int4range, note text, EXCLUDE USING gist (room WITH =, during WITH &&));
INSERT INTO b (room, during) VALUES (1, '[1,5)'), (1, '[5,9)'), (2, '[1,5)'), (1, 'empty'), (1, 'empty'), (NULL, '[1,5)'), (NULL, '[1,5)'), (1, NULL);
SELECT try($$INSERT INTO b (room, during) VALUES (1, '[0,2)')$$);
SELECT try($$INSERT INTO b (room, during) VALUES (2, '[1,5)')$$);
SELECT try($$INSERT INTO b (room, during) VALUES (3, '[5,9)'), (3, '(,6)')$$);
SELECT try($$UPDATE b SET room = 2 WHERE during = '[1,5)' AND room = 1$$);
SELECT try($$UPDATE b SET during = '[5,20)', note = 'longer' WHERE during = '[5,9)'$$);
SELECT try($$MERGE INTO b USING (VALUES (2)) v (room) ON false WHEN NOT MATCHED THEN INSERT (room, during) VALUES (v.room, '[4,)')$$);
COPY b (room, during) FROM stdin;
4	[1,3)
4	[2,4)
\.
-- A row that a unique key skips does not keep out a later row.
INSERT INTO b VALUES (1, 5, '[1,5)'), (101, 5, '[2,6)'), (102, 5, '[3,7)'), (103, 5, '[6,8)'), (104, 1, '[0,2)') ON CONFLICT DO NOTHING RETURNING id;
INSERT INTO b VALUES (105, 5, '[1,3)'), (106, 5, '[8,9)') ON CONFLICT ON CONSTRAINT b_room_during_excl DO NOTHING RETURNING id;
INSERT INTO b VALUES (1, 6, '[1,3)') ON CONFLICT ON CONSTRAINT b_room_during_excl DO NOTHING;
INSERT INTO b VALUES (107, 5, '[1,3)') ON CONFLICT (id) DO NOTHING;
INSERT INTO b VALUES (107, 5, '[1,3)') ON CONFLICT (room, during) DO NOTHING;
INSERT INTO b VALUES (107, 5, '[1,3)') ON CONFLICT ON CONSTRAINT b_room_during_excl DO UPDATE SET note = 'x';
INSERT INTO b VALUES (106, 5, '[7,9)') ON CONFLICT (id) DO UPDATE SET during = excluded.during;
BEGIN;
DELETE FROM b WHERE room = 2;
SAVEPOINT s;
INSERT INTO b VALUES (108, 2, '[2,3)');
ROLLBACK TO s;
INSERT INTO b VALUES (109, 2, '[2,4)');
COMMIT;
SELECT id, room, during FROM b WHERE room IN (2, 5) ORDER BY id;

SELECT contype, conkey, conexclop, condeferrable, connoinherit, pg_get_constraintdef(oid) FROM pg_constraint WHERE conname = 'b_room_during_excl';
SELECT indisunique, indisexclusion, indimmediate, pg_get_indexdef(indexrelid) FROM pg_index WHERE indexrelid = 'b_room_during_excl'::regclass;
SELECT opcname, opcdefault FROM pg_index, unnest(indclass) WITH ORDINALITY u (class, n), pg_opclass c WHERE indisexclusion AND c.oid = class ORDER BY n;
SELECT constraint_name FROM information_schema.table_constraints WHERE table_name = 'b' AND constraint_type <> 'CHECK';
CREATE TABLE copy (LIKE b INCLUDING ALL);
ALTER TABLE b RENAME COLUMN during TO span;
ALTER TABLE b RENAME CONSTRAINT b_room_during_excl TO one;
ALTER INDEX one RENAME TO no_overlap;
\t off
\d b
\t on
SELECT try($$INSERT INTO copy VALUES (1, 1, '[1,3)'), (2, 1, '[2,3)')$$);
SELECT try($$ALTER TABLE b ALTER room TYPE bigint USING sign(room)$$) LIKE 'could not create exclusion constraint "no_overlap"%';
ALTER TABLE b ALTER room TYPE bigint;
SELECT try($$INSERT INTO b VALUES (110, 2, '[3,4)')$$);
DROP INDEX no_overlap;
DROP EXTENSION btree_gist;
ALTER TABLE b DROP CONSTRAINT no_overlap;
INSERT INTO b VALUES (110, 2, '[3,4)');
SELECT try($$ALTER TABLE b ADD EXCLUDE USING gist (span WITH &&, room WITH =)$$);
ALTER TABLE copy DROP COLUMN room;
SELECT count(*) FROM pg_constraint WHERE contype = 'x';

-- Expressions, a condition, INCLUDE and parameters.
CREATE TABLE stay (guest text, starts timestamptz, ends timestamptz, cancelled boolean DEFAULT false, price numeric,
    CONSTRAINT one_stay EXCLUDE USING gist (lower(guest) WITH =, tstzrange(starts, ends) WITH OPERATOR(pg_catalog.&&))
        INCLUDE (price) WITH (fillfactor = 70) WHERE (NOT cancelled));
SELECT pg_get_constraintdef(oid), pg_get_constraintdef(oid, true), conkey FROM pg_constraint WHERE conname = 'one_stay';
INSERT INTO stay VALUES ('Ann', '2024-01-01', '2024-01-05'), ('Bob', '2024-01-01', '2024-01-05');
INSERT INTO stay VALUES ('ann', '2024-01-02', '2024-01-03', true);
SELECT try($$UPDATE stay SET cancelled = false$$);
SELECT try($$INSERT INTO stay VALUES ('Cy', '2024-01-05', '2024-01-01')$$);
CREATE FUNCTION widened(n int) RETURNS int4range IMMUTABLE LANGUAGE sql AS 'SELECT int4range(n - 1, n + 1)';
CREATE TABLE apart (n int, EXCLUDE USING gist (widened(n) WITH &&));
SELECT try($$INSERT INTO apart VALUES (1), (3), (4)$$);
DROP FUNCTION widened;
DROP FUNCTION widened CASCADE;
INSERT INTO apart VALUES (1), (1);

-- Other methods and operators.
CREATE TABLE zoo (cage int, animal text, EXCLUDE USING gist (cage WITH =, animal WITH <>));
SELECT try($$INSERT INTO zoo VALUES (1, 'zebra'), (1, 'zebra'), (2, 'lion')$$);
SELECT try($$INSERT INTO zoo VALUES (2, 'zebra')$$);
CREATE TABLE nets (net inet, EXCLUDE USING gist (net inet_ops WITH &&));
SELECT try($$INSERT INTO nets VALUES ('10.0.0.0/16'), ('10.1.0.0/16'), ('::/0'), ('10.2.0.1/32')$$);
SELECT try($$INSERT INTO nets VALUES ('10.1.255.255/32')$$);
CREATE TABLE gaps (r numrange, EXCLUDE USING spgist (r WITH -|-), EXCLUDE USING hash (r WITH =));
SELECT try($$INSERT INTO gaps VALUES ('[1,2.0)'), ('(2,3)'), ('[0,9]'), ('empty')$$);
SELECT try($$INSERT INTO gaps VALUES ('[3.00,4)')$$);
SELECT try($$INSERT INTO gaps VALUES ('empty')$$);
CREATE TEMP TABLE keys (a numeric, b boolean, EXCLUDE (a WITH =, b WITH =));
SELECT try($$INSERT INTO keys VALUES (1.0, true), (1, false), (1.00, true)$$);
CREATE TABLE single (a int, EXCLUDE ((1) WITH =));
SELECT try($$INSERT INTO single VALUES (1)$$);
SELECT try($$INSERT INTO single VALUES (2)$$);
SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid IN ('zoo'::regclass, 'nets'::regclass, 'gaps'::regclass) ORDER BY conname;
CREATE TABLE bad (a int, EXCLUDE (a WITH <));
CREATE TABLE bad (a int, EXCLUDE (a WITH <>));
CREATE TABLE bad (a int, EXCLUDE USING gist (a WITH &&));
CREATE TABLE bad (a int4range, EXCLUDE (a WITH &&));
CREATE TABLE bad (a int4range, EXCLUDE USING gist (a WITH @>));
CREATE TABLE bad (a int[], EXCLUDE USING gin (a WITH &&));
CREATE TABLE bad (a int, EXCLUDE (missing WITH =));
CREATE TABLE bad (a int, CONSTRAINT zoo EXCLUDE (a WITH =));
ALTER TABLE zoo ADD EXCLUDE (cage WITH =) NOT VALID;

-- Deferrable constraints.
CREATE TABLE slot (id int, r int4range, CONSTRAINT late EXCLUDE USING gist (r WITH &&) DEFERRABLE INITIALLY DEFERRED);
SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conname = 'late';
INSERT INTO slot VALUES (1, '[1,100)'), (2, '[100,200)');
BEGIN;
UPDATE slot SET r = '[100,200)' WHERE id = 1;
UPDATE slot SET r = '[1,100)' WHERE id = 2;
COMMIT;
BEGIN;
INSERT INTO slot VALUES (3, '[2,3)'), (4, '[50,60)');
DELETE FROM slot WHERE id = 3;
SELECT 'before the commit';
COMMIT;
BEGIN;
INSERT INTO slot VALUES (5, '[2,3)');
SAVEPOINT s;
DELETE FROM slot WHERE id = 5;
SET CONSTRAINTS late IMMEDIATE;
INSERT INTO slot VALUES (6, '[2,3)');
ROLLBACK TO s;
COMMIT;
INSERT INTO slot VALUES (7, '[2,3)') ON CONFLICT DO NOTHING;
ALTER TABLE slot DROP CONSTRAINT late, ADD CONSTRAINT late EXCLUDE USING gist (r WITH &&) DEFERRABLE;
UPDATE slot SET r = int4range(lower(r) + 50, upper(r) + 50);
BEGIN;
SET CONSTRAINTS ALL DEFERRED;
INSERT INTO slot VALUES (8, '[60,70)');
SET CONSTRAINTS late IMMEDIATE;
ROLLBACK;
SELECT * FROM slot ORDER BY id;
