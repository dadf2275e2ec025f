-- Within substring(), columns may be named like the keywords SIMILAR and ESCAPE.
CREATE TABLE e (escape text, "similar" text);
INSERT INTO e VALUES ('abc', 'def');
SELECT substring(e.escape FROM 2), substring(escape, 2), substring(e.similar || escape, 2) FROM e;
SELECT substring('abc' SIMILAR 'a#"b#"c' ESCAPE '#');
