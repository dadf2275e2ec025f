"""migra: compares two databases, and migrates the first to the schema of the second."""

import os

from migra import Migration
from sqlbag import S, create_database, drop_database, raw_execute

BEFORE = """
CREATE TYPE mood AS ENUM ('calm');
CREATE TABLE owners (id serial PRIMARY KEY, name varchar(20), obsolete int);
CREATE VIEW names AS SELECT name FROM owners;
INSERT INTO owners (name) VALUES ('Ann');
"""
AFTER = """
CREATE EXTENSION vector;
CREATE SCHEMA zoo;
CREATE TYPE mood AS ENUM ('calm', 'wild');
CREATE TABLE owners (id serial PRIMARY KEY, name text NOT NULL UNIQUE);
CREATE TABLE zoo.pets (
    id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    owner int REFERENCES owners ON DELETE CASCADE,
    name text CHECK (name <> ''),
    mood mood DEFAULT 'wild',
    embedding vector(3)
);
CREATE INDEX ON zoo.pets (lower(name)) WHERE owner IS NOT NULL;
CREATE INDEX ON zoo.pets USING hnsw (embedding vector_cosine_ops);
CREATE VIEW names AS SELECT owners.name, pets.name AS pet, pets.mood FROM owners JOIN zoo.pets ON owner = owners.id;
CREATE FUNCTION capitalize() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.name := initcap(NEW.name); RETURN NEW; END';
CREATE TRIGGER capitalize BEFORE INSERT ON zoo.pets FOR EACH ROW EXECUTE FUNCTION capitalize();
ALTER TABLE zoo.pets ENABLE ROW LEVEL SECURITY;
CREATE POLICY owned ON zoo.pets USING (owner IS NOT NULL);
"""


def migrate(source_url: str, target_url: str) -> str:
    with S(source_url) as source, S(target_url) as target:
        migration = Migration(source, target)
        migration.set_safety(False)
        migration.add_all_changes(privileges=True)
        script = migration.sql
        migration.apply()
    return script


url = os.environ["DATABASE_URL"]
model_url = f"{url}_model"
create_database(model_url)
try:
    for database, schema in [(url, BEFORE), (model_url, AFTER)]:
        with S(database) as session:
            raw_execute(session, schema)
    script = migrate(url, model_url)
    for expected in ['drop column "obsolete"', "USING hnsw", 'create policy "owned"', "FOREIGN KEY (owner)"]:
        assert expected in script, script
    assert migrate(url, model_url) == ""
    with S(url) as session:
        raw_execute(session, "INSERT INTO zoo.pets (owner, name) VALUES (1, 'tom')")
        assert session.connection().exec_driver_sql("TABLE names").all() == [("Ann", "Tom", "wild")]
finally:
    drop_database(model_url)
