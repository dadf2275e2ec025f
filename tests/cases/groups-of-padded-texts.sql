-- Values of char with different lengths are compared without their trailing blanks, and are shown with them.
CREATE TABLE codes (id int, code bpchar);
INSERT INTO codes VALUES (1, 'a '), (2, 'b   '), (3, 'b   '), (4, NULL);
SELECT format('[%s]', code) FROM (SELECT DISTINCT code FROM codes) s ORDER BY code;
SELECT format('[%s]', code), count(*), count(DISTINCT id) FROM codes GROUP BY code ORDER BY code;
SELECT format('[%s]', code), count(*) FROM codes GROUP BY ROLLUP (code) ORDER BY code, 2;
SELECT format('[%s]', code) FROM codes GROUP BY code HAVING code = 'b';
SELECT format('[%s]', x) FROM (SELECT 'a'::char(2) UNION SELECT 'b'::char(4)) s (x) ORDER BY x;
SELECT format('[%s]', x) FROM (SELECT code FROM codes EXCEPT SELECT 'b'::char(2)) s (x) ORDER BY x;
SELECT format('[%s]', x) FROM (SELECT code FROM codes EXCEPT ALL SELECT 'b'::char(2)) s (x) ORDER BY x;
SELECT format('[%s]', x) FROM (SELECT code FROM codes INTERSECT SELECT 'a'::char(2)) s (x);
INSERT INTO codes VALUES (5, 'a'), (6, 'b ');
SELECT count(*) FROM (SELECT DISTINCT code FROM codes) s;
SELECT code::text, count(*) FROM codes GROUP BY code ORDER BY code;
