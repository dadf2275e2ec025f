-- A new partition gets the storage mode and the compression of its parent's columns, but not their statistics targets.
CREATE TABLE t (gone int, a int, b text STORAGE EXTERNAL COMPRESSION pglz, c text) PARTITION BY LIST (a);
ALTER TABLE t DROP gone, ALTER c SET STATISTICS 5;
CREATE TABLE rest PARTITION OF t DEFAULT;
SELECT attname, attstorage, attcompression, attstattarget FROM pg_attribute WHERE attrelid = 'rest'::regclass AND attnum > 0 ORDER BY attnum;
