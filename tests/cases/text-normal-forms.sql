-- The normal forms of Unicode.
CREATE FUNCTION "normalize"(a int, b int) RETURNS int RETURN a + b;
CREATE TABLE t (s text CHECK (s IS NOT NFKC NORMALIZED), clean text GENERATED ALWAYS AS (normalize(s, NFKC)) STORED);
CREATE INDEX ON t (normalize(s, nfd));
INSERT INTO t VALUES (U&'a\0308'), (U&'\FB01n'), (NULL);
INSERT INTO t VALUES ('plain');
ALTER TABLE t RENAME s TO raw;
SELECT length(normalize(raw)), length(normalize(raw, NFKD)), clean, raw IS NORMALIZED, raw IS NFD NORMALIZED, is_normalized(clean, 'nfkc')
FROM t ORDER BY clean COLLATE "C";
SELECT clean FROM t WHERE normalize(raw, NFD) = normalize(U&'\00E4', NFD);
SELECT "normalize"('a', 'other');
SELECT normalize(1);
