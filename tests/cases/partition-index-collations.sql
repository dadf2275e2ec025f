-- A partitioned index adopts the index of a partition that has its own collation.
CREATE TABLE words (w text) PARTITION BY LIST (w);
CREATE TABLE other_words PARTITION OF words DEFAULT;
CREATE INDEX by_posix ON other_words (w COLLATE "POSIX");
CREATE INDEX by_c ON other_words (w COLLATE "C");
CREATE INDEX all_words ON words (w COLLATE "C");
SELECT inhrelid::regclass FROM pg_inherits WHERE inhparent = 'all_words'::regclass;
