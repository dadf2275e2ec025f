-- Groups and limits above a union of sorted branches see the rows of all branches, also when a cached plan runs them.
CREATE TABLE a (id int PRIMARY KEY, k int);
CREATE TABLE b (id int PRIMARY KEY, k int);
CREATE TABLE names (k int PRIMARY KEY, name text);
INSERT INTO a VALUES (1, 3), (2, 4), (3, 5);
INSERT INTO b VALUES (1, 1), (2, 3), (3, 4);
INSERT INTO names SELECT k, 'name ' || k FROM generate_series(1, 5) k;
PREPARE counted(int[]) AS SELECT k, count(*) FROM (
    (SELECT k FROM a WHERE id = ANY ($1) ORDER BY k LIMIT 3) UNION ALL (SELECT k FROM b WHERE id = ANY ($1) ORDER BY k LIMIT 3)
) u GROUP BY k ORDER BY k;
EXECUTE counted('{1,2,3}');
EXECUTE counted('{1,2,3}');
EXECUTE counted('{1,2}');
PREPARE united(int[]) AS
    (SELECT k FROM a WHERE id = ANY ($1) ORDER BY k LIMIT 3) UNION (SELECT k FROM b WHERE id = ANY ($1) ORDER BY k LIMIT 3) ORDER BY k;
EXECUTE united('{1,2,3}');
EXECUTE united('{1,2,3}');
EXECUTE united('{1,2}');
PREPARE named(int[]) AS SELECT u.k, name FROM names JOIN (
    (SELECT k FROM a WHERE id = ANY ($1) ORDER BY k LIMIT 3) UNION ALL (SELECT k FROM b WHERE id = ANY ($1) ORDER BY k LIMIT 3)
) u ON u.k = names.k WHERE names.k IN (1, 3, 4) ORDER BY u.k LIMIT 2;
EXECUTE named('{1,2,3}');
EXECUTE named('{1,2,3}');
EXECUTE named('{1,2}');
