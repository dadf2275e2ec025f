-- A page ends before a row on which its function would fail, even if that row shares a slice with the page's last one.
CREATE TABLE tested (id int PRIMARY KEY);
INSERT INTO tested SELECT generate_series(1, 2000);
ANALYZE tested;
CREATE FUNCTION fragile(i int) RETURNS boolean LANGUAGE plpgsql STABLE AS 'BEGIN RETURN i % 100 = 0 AND 1 / (402 - i) >= 0 OR 1 / (402 - i) > 5; END';
SELECT id FROM tested WHERE fragile(id) ORDER BY id LIMIT 4;
SELECT id FROM tested WHERE fragile(id) ORDER BY id LIMIT 1 OFFSET 3;
SELECT id FROM tested WHERE fragile(id) ORDER BY id LIMIT 5;
