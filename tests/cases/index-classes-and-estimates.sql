-- Operator classes of btree and hash that have no type of their own name, and the row estimate of a partitioned table.
CREATE TABLE t (id int, c cidr, i inet, b varbit, v tsvector, q tsquery, x xid8, r regclass);
CREATE INDEX ON t (c cidr_ops, i cidr_ops);
CREATE INDEX ON t USING hash (c cidr_ops);
CREATE INDEX ON t (id, b varbit_ops);
CREATE INDEX ON t (v tsvector_ops, q tsquery_ops, x xid8_ops, r oid_ops);
CREATE INDEX ON t (id cidr_ops);
CREATE INDEX ON t USING hash (v tsvector_ops);
CREATE TABLE p (a int) PARTITION BY RANGE (a);
CREATE TABLE p1 PARTITION OF p FOR VALUES FROM (0) TO (3);
CREATE TABLE p2 PARTITION OF p DEFAULT PARTITION BY HASH (a);
CREATE TABLE p3 PARTITION OF p2 FOR VALUES WITH (MODULUS 1, REMAINDER 0);
INSERT INTO p SELECT generate_series(1, 7);
ANALYZE p;
SELECT relname, reltuples FROM pg_class WHERE relname IN ('p', 'p1', 'p2', 'p3') ORDER BY 1;
