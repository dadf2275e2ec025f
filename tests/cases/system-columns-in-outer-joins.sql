-- The system columns of a row that an outer join has not found are NULL.
CREATE TABLE a (id int PRIMARY KEY);
CREATE TABLE b (id int);
INSERT INTO a VALUES (1), (2);
INSERT INTO b VALUES (1), (NULL);
SELECT a.id, b.tableoid::regclass, b.xmax, b.xmin IS NULL, b.ctid IS NULL FROM a LEFT JOIN b USING (id) ORDER BY 1;
SELECT a.tableoid::regclass, b.tableoid::regclass FROM a FULL JOIN b USING (id) ORDER BY a.id, b.id;
SELECT b.tableoid::regclass, count(*) FROM a LEFT JOIN b USING (id) GROUP BY b.tableoid ORDER BY 1;
SELECT a.id FROM a LEFT JOIN b USING (id) WHERE b.tableoid IS NULL;
SELECT a.id, (SELECT b.tableoid::regclass) FROM a LEFT JOIN b USING (id) ORDER BY 1;
SELECT a.id, c.tableoid::regclass FROM a LEFT JOIN pg_class c ON c.relname = 'a' AND a.id = 1 ORDER BY 1;

-- Monitoring tools ask how near the ids are to wrapping around.
SELECT count(*) FROM pg_database WHERE age(datfrozenxid) > 1e9 OR mxid_age(datminmxid) > 1e9;
SELECT count(*) FROM pg_class WHERE relkind = 'r' AND age(relfrozenxid) > 1e9;
SELECT count(*) FROM pg_stat_activity WHERE greatest(age(backend_xmin), age(backend_xid)) > 1e9;
