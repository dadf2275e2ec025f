-- TABLESAMPLE follows a table, and not a subquery.
CREATE TABLE items AS SELECT generate_series(1, 10) AS id;
SELECT count(*) FROM (SELECT * FROM items) AS s TABLESAMPLE BERNOULLI (0);
CREATE VIEW sampled AS SELECT * FROM (SELECT * FROM items) AS s TABLESAMPLE BERNOULLI (0);
SELECT count(*) FROM (SELECT * FROM items TABLESAMPLE BERNOULLI (0)) AS s;
