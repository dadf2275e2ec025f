-- An aggregate without groups has a row even if it reads none, so a condition without columns must stay above it and its HAVING.
CREATE TABLE b (q int);
INSERT INTO b VALUES (1), (1), (2), (2), (2);
SELECT c FROM (SELECT count(*) AS c FROM b HAVING count(*) < 1) t WHERE (SELECT false);
SELECT c FROM (SELECT count(*) AS c FROM b GROUP BY ROLLUP (q) HAVING count(*) < 1) t WHERE (SELECT false);
SELECT y, c FROM (VALUES (1), (2), (6)) v(y),
  LATERAL (SELECT c FROM (SELECT count(*) AS c FROM b WHERE q = y HAVING count(*) < y) t WHERE y > 5) l;
PREPARE few(int) AS SELECT c FROM (SELECT count(*) AS c FROM b WHERE q = $1 HAVING count(*) < $1) t WHERE $1 > 5;
EXECUTE few(1);
EXECUTE few(2);
EXECUTE few(2);
EXECUTE few(6);
