-- The actions of ALTER TABLE run by their kinds, whatever their written order is.
CREATE TABLE t (a text DEFAULT '0', b int);
INSERT INTO t VALUES ('5', NULL);
ALTER TABLE t ALTER a TYPE int USING a::int, ALTER a DROP DEFAULT, ALTER a SET DEFAULT 1;
ALTER TABLE t ADD CONSTRAINT positive CHECK (w > 0), ADD UNIQUE (q), ALTER r SET DEFAULT 5, ADD w int DEFAULT 1, ADD q int, ADD r int;
ALTER TABLE t ALTER b SET NOT NULL, ADD c int DEFAULT 1;
ALTER TABLE t ALTER b SET DEFAULT 3, ALTER b DROP DEFAULT;
ALTER TABLE t ALTER w ADD GENERATED ALWAYS AS IDENTITY, ALTER w SET NOT NULL, ALTER w DROP DEFAULT;
INSERT INTO t DEFAULT VALUES;
SELECT * FROM t ORDER BY a;

-- The checks of a varchar column keep reading it as text.
CREATE TYPE state AS ENUM ('open', 'done', 'lost');
CREATE TABLE jobs (
    state varchar(9) CHECK (state IN ('open', 'done')) CHECK (state IS NOT NULL),
    code varchar(9) DEFAULT 0 CHECK (length(code) < 3 AND code::int >= 0)
);
INSERT INTO jobs VALUES ('open', '12');
ALTER TABLE jobs ALTER state TYPE state USING state::state, ALTER code TYPE int USING code::int;
INSERT INTO jobs VALUES ('done');
INSERT INTO jobs VALUES ('lost');
INSERT INTO jobs VALUES ('done', 100);
ALTER TABLE jobs RENAME state TO phase;
INSERT INTO jobs VALUES ('lost');
SELECT * FROM jobs ORDER BY phase;
