-- Within substring(), columns may be named like the keywords SIMILAR and ESCAPE.
CREATE TABLE e (escape text, "similar" text);
INSERT INTO e VALUES ('abc', 'def');
SELECT substring(e.escape FROM 2), substring(escape, 2), substring(e.similar || escape, 2) FROM e;
SELECT substring('abc' SIMILAR 'a#"b#"c' ESCAPE '#');
SELECT substring('abcdef' FROM escape), substring('abcdef' FROM 1 + escape FOR escape) FROM (SELECT 2 AS escape) AS s;
SELECT substring('abc' SIMILAR s.from ESCAPE escape) FROM (SELECT 'a#"b#"c' AS "from", '#' AS escape) AS s;
