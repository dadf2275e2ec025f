-- information_schema.check_constraints lists equal checks once, with their attributes.
CREATE TABLE parted (a int CONSTRAINT c_shared CHECK (a > 0)) PARTITION BY LIST (a);
CREATE TABLE part PARTITION OF parted FOR VALUES IN (1);
CREATE TABLE plain ("Id" int NOT NULL, a int CONSTRAINT c_own CHECK (a > 1) NO INHERIT);
ALTER TABLE plain ADD CONSTRAINT c_late CHECK (a > 2) NOT VALID;
CREATE DOMAIN positive AS int;
ALTER DOMAIN positive ADD CONSTRAINT c_domain CHECK (VALUE > 0) NOT VALID;
SELECT check_clause FROM information_schema.check_constraints WHERE constraint_schema = 'public' ORDER BY constraint_name;
