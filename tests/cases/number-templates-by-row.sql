-- Each row of to_char can have its own template.
SELECT id, to_char(n, format) FROM (VALUES (1, 5, ''), (2, 5, 'FM000'), (3, 6, 'FM000'), (4, NULL, '9.9.9'), (5, 7, NULL), (6, 1, '9th "x"'), (7, 8, ''))
    AS v (id, n, format) ORDER BY id;
