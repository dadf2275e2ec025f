-- initcap maps one character to one, and Turkish pairs i with İ and ı with I.
SELECT initcap('ALİ ßeta ǆem ﬁn'), initcap('one TWO-three 4x_y'), initcap(''), initcap(NULL), initcap('ab '::char(4)) || '|';
CREATE TABLE towns (id int, name text COLLATE "tr_TR", plain text, code char(4) COLLATE "tr_TR");
CREATE INDEX ON towns (lower(name));
INSERT INTO towns VALUES (1, 'ISPARTA', 'ISPARTA', 'IS'), (2, 'izmir', 'izmir', 'iz'), (3, 'İNEGÖL ılıca', 'x', NULL), (4, NULL, NULL, NULL);
SELECT lower(name), upper(name), initcap(name), lower(code) || '|', lower(plain), upper(plain COLLATE "tr_TR") FROM towns ORDER BY id;
SELECT id FROM towns WHERE lower(name) = 'ısparta';
SELECT id FROM towns WHERE lower(name) = 'isparta';
SELECT name ILIKE 'ıs%', name NOT ILIKE 'İZ%', name ~~* 'i%', name LIKE 'I%', plain ILIKE 'is%' FROM towns ORDER BY id;
SELECT code ILIKE 'ıs', code ILIKE 'ıs  ' FROM towns WHERE id = 1;
SELECT lower('I' COLLATE "tr_TR"), 'ı%' ILIKE 'Ii%' COLLATE "tr_TR" ESCAPE 'i', lower(name COLLATE "default") FROM towns WHERE id = 1;
