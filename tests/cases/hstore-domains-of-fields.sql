-- populate_record and #= check the domains of the fields that they set.
CREATE EXTENSION hstore;
CREATE DOMAIN positive AS int CHECK (VALUE > 0);
CREATE DOMAIN required AS int NOT NULL;
CREATE TYPE item AS (amount positive, note text);
CREATE TYPE entry AS (id required, amount int);
CREATE TABLE stock (amount positive, note text);
SELECT populate_record(NULL::item, 'amount=>2'::hstore), ROW(1, 'a')::item #= 'note=>b';
SELECT populate_record(NULL::item, 'amount=>-1'::hstore);
SELECT ROW(1, 'a')::item #= 'amount=>-1'::hstore;
SELECT * FROM populate_record(NULL::stock, 'amount=>3'::hstore);
SELECT * FROM populate_record(NULL::stock, 'amount=>-1'::hstore);
SELECT populate_record(NULL::entry, 'amount=>1'::hstore);
SELECT populate_record(NULL::entry, NULL::hstore) IS NULL;
