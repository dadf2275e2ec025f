-- Sums whose digits do not fit the type of their values.
CREATE TABLE line (id int, price numeric(38,18), qty numeric(38,18), big numeric(38,0), plain numeric, cents numeric(38,2), took interval);
INSERT INTO line VALUES (1, 25.5, 6, 9e37, 1.5, 1.10, '1 day'), (1, 25.5, 6, 9e37, NULL, 2.20, '1 mon'), (2, 25.5, 5, 8e37, 2.25, NULL, NULL), (3, NULL, 1, NULL, NULL, 3.30, '1 s');
SELECT sum(price * qty)::float8, sum(DISTINCT price * qty)::float8, avg(price * qty)::float8, sum(big), sum(DISTINCT big), sum(cents) * 2 FROM line;
SELECT id, sum(price * qty)::float8, sum(big), sum(plain), avg(plain)::float8, sum(cents) FILTER (WHERE qty > 1), sum(took) FROM line GROUP BY id ORDER BY id;
SELECT id, (sum(price * qty) OVER w)::float8, sum(big) OVER w, sum(cents) OVER w, (avg(plain) OVER w)::float8, sum(took) OVER w FROM line WINDOW w AS (ORDER BY id, cents ROWS 1 PRECEDING);
SELECT sum(plain), avg(plain), sum(DISTINCT cents), sum(took) FROM line WHERE id > 3;
SELECT sum(DISTINCT plain), sum(DISTINCT cents), avg(DISTINCT plain)::float8, avg(id)::float8 FROM line;
SELECT sum(i) FROM (VALUES (interval '2147483647 days'), (interval '1 day')) v(i);
