-- Chains of = under OR and of <> under AND, which become lists.
CREATE TABLE item (id int PRIMARY KEY, state text, code char(3), amount numeric, ratio float8, meta jsonb);
INSERT INTO item
SELECT g, nullif(chr(97 + g % 9), 'i'), chr(97 + g % 7), round(g % 8, g % 3), (g % 6) * (1 - g % 4)::float8, jsonb_build_object('k', nullif(g % 11, 0))
FROM generate_series(1, 3000) g;
CREATE INDEX ON item (id) WHERE state <> 'a' AND state <> 'b' AND state <> 'c' AND state <> 'd';
CREATE INDEX ON item ((meta ->> 'k'));
SELECT count(*) FROM item WHERE id > 5 AND state <> 'a' AND state <> 'b' AND state <> 'c' AND state <> 'd' AND state <> 'e' AND id < 90;
SELECT count(*) FROM item WHERE state <> 'a' AND id > 5 AND state NOT IN ('b', 'c', 'd', 'f') AND id < 90;
SELECT count(*) FROM item WHERE id < 90 AND state <> 'a' AND state <> 'b' AND state <> 'c' AND state <> 'e';
SELECT count(*) FROM item WHERE state <> 'a' AND state <> 'b' AND state <> NULL AND state <> 'c' AND state <> 'd';
SELECT state <> 'a' AND state <> 'b' AND state NOT IN ('c', NULL) AND state <> 'd', count(*) FROM item GROUP BY 1 ORDER BY 1;
SELECT count(*) FROM item WHERE id = 11 OR meta ->> 'k' = '1' OR meta ->> 'k' = '2' OR meta ->> 'k' = '3' OR meta ->> 'k' = '4' OR id = 22;
SELECT count(*) FROM item WHERE meta ->> 'k' <> '1' AND meta ->> 'k' <> '2' AND meta ->> 'k' <> '3' AND meta ->> 'k' <> '4';
SELECT count(*) FROM item WHERE meta -> 'k' <> '1.0' AND meta -> 'k' <> '2' AND meta -> 'k' <> '3' AND meta -> 'k' <> 'null';
SELECT count(*) FROM item WHERE code <> 'a' AND code <> 'b ' AND code <> 'c  ' AND code <> 'd';
SELECT count(*) FROM item WHERE amount <> 1 AND amount <> 2.0 AND amount <> 3.000 AND amount <> 0;
SELECT count(*) FROM item WHERE ratio <> 0 AND ratio <> 2 AND ratio <> 4 AND ratio <> -2;
SELECT count(*) FROM item WHERE id % 5 <> 0 AND id % 5 <> 7 AND id % 5 <> 8 AND id % 5 <> 9 AND 10 / (id % 5) > 2;
SELECT count(*) FROM item WHERE id <> 3 AND 6 / (id - 3) <> 1 AND 6 / (id - 3) <> 2 AND 6 / (id - 3) <> 3 AND 6 / (id - 3) <> 0;
SELECT count(*) FROM item a LEFT JOIN item b ON b.id = a.id * 2 WHERE b.id <> 2 AND b.id <> 4 AND b.id <> 6 AND b.id <> 8;
