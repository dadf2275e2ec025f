-- BEFORE triggers get many rows at once unless they could notice the earlier rows of their statement.
CREATE TABLE kind (id int PRIMARY KEY, name text);
INSERT INTO kind SELECT g, 'kind ' || g FROM generate_series(0, 3) g;
CREATE TABLE item (id int PRIMARY KEY, kind int, label text, n bigint) PARTITION BY RANGE (id);
CREATE TABLE item1 PARTITION OF item FOR VALUES FROM (0) TO (6);
CREATE TABLE item2 PARTITION OF item DEFAULT;
CREATE TABLE plain (LIKE item);
CREATE FUNCTION look_up() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  SELECT name INTO NEW.label FROM kind WHERE id = NEW.kind;
  RETURN CASE WHEN FOUND THEN NEW END;
END $$;
CREATE FUNCTION mark() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  ASSERT NEW.id IS NOT NULL;
  NEW.label := NEW.label || ' in ' || TG_TABLE_NAME;
  RETURN CASE WHEN NEW.id <> 7 THEN NEW END;
END $$;
CREATE TRIGGER a BEFORE INSERT OR UPDATE ON item FOR EACH ROW EXECUTE FUNCTION look_up();
CREATE TRIGGER b BEFORE INSERT OR UPDATE ON item FOR EACH ROW WHEN (NEW.kind <> 1) EXECUTE FUNCTION mark();
CREATE TRIGGER a BEFORE INSERT OR UPDATE ON plain FOR EACH ROW EXECUTE FUNCTION look_up();
CREATE TRIGGER b BEFORE INSERT OR UPDATE ON plain FOR EACH ROW WHEN (NEW.kind <> 1) EXECUTE FUNCTION mark();
INSERT INTO item SELECT g, g % 5 FROM generate_series(1, 12) g RETURNING id, label;
INSERT INTO plain SELECT g, g % 5 FROM generate_series(1, 12) g RETURNING id, label;
UPDATE item SET kind = kind + 1;
SELECT id, kind, label FROM item ORDER BY id;
WITH changed AS (UPDATE plain SET kind = kind + 1 RETURNING id, kind, label) SELECT * FROM changed ORDER BY id;
UPDATE plain SET kind = 9 RETURNING id;
-- Rows that the first trigger spares do not reach the second.
CREATE FUNCTION spare() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  ASSERT OLD.id % 2 = 1 OR TG_NAME = 'c';
  RETURN CASE WHEN OLD.id % TG_ARGV[0]::int <> 0 THEN OLD END;
END $$;
CREATE TRIGGER c BEFORE DELETE ON plain FOR EACH ROW EXECUTE FUNCTION spare(2);
CREATE TRIGGER d BEFORE DELETE ON plain FOR EACH ROW EXECUTE FUNCTION spare(3);
DELETE FROM plain;
SELECT array_agg(id ORDER BY id) FROM plain;
-- A trigger reads its own table through a view and a function.
CREATE TABLE counted (id int, n bigint);
CREATE VIEW total AS SELECT count(*) AS n FROM counted;
CREATE FUNCTION so_far() RETURNS bigint LANGUAGE plpgsql AS $$ BEGIN RETURN n FROM total; END $$;
CREATE FUNCTION count_rows() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.n := so_far(); RETURN NEW; END $$;
CREATE TRIGGER a BEFORE INSERT ON counted FOR EACH ROW EXECUTE FUNCTION count_rows();
INSERT INTO counted SELECT generate_series(1, 4) RETURNING n;
-- Two triggers take turns at one sequence.
CREATE SEQUENCE turns;
CREATE TABLE numbered (numbers bigint[]);
CREATE FUNCTION number() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.numbers := NEW.numbers || nextval('turns'); RETURN NEW; END $$;
CREATE TRIGGER a BEFORE INSERT ON numbered FOR EACH ROW EXECUTE FUNCTION number();
CREATE TRIGGER b BEFORE INSERT ON numbered FOR EACH ROW EXECUTE FUNCTION number();
INSERT INTO numbered VALUES ('{}'), ('{}'), ('{}') RETURNING numbers;
-- RETURNING reads the setting that the trigger has made for its row.
CREATE TABLE tenants (name text);
CREATE FUNCTION enter() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM set_config('app.tenant', NEW.name, true); RETURN NEW; END $$;
CREATE TRIGGER a BEFORE INSERT ON tenants FOR EACH ROW EXECUTE FUNCTION enter();
INSERT INTO tenants VALUES ('a'), ('b'), ('c') RETURNING current_setting('app.tenant');
