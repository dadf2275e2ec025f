"""pgAdmin in desktop mode, driven by the requests of its web page: connect, expand the tree, edit rows and drop a table."""

import importlib
import os
import time
from collections.abc import Iterator
from pathlib import Path

import psycopg

DISABLED = [
    "SERVER_MODE",
    "UPGRADE_CHECK_ENABLED",
    "AUTO_DISCOVER_SERVERS",
    "LLM_ENABLED",
    "MASTER_PASSWORD_REQUIRED",
    "USE_OS_SECRET_STORAGE",
    "WTF_CSRF_ENABLED",
]
Path("settings.py").write_text("".join(f"{name} = False\n" for name in DISABLED))
os.environ.update(CONFIG_DISTRO_FILE_PATH="settings.py", PGADMIN_SERVER_MODE="OFF")
# The import reads the settings and creates the application.
app = importlib.import_module("pgadmin4.pgAdmin4").app
app.PGADMIN_INT_KEY = ""
client = app.test_client()

connection = psycopg.connect(autocommit=True)
connection.execute("""
    CREATE EXTENSION IF NOT EXISTS vector;
    CREATE TYPE mood AS ENUM ('calm', 'wild');
    CREATE TABLE pets (id serial PRIMARY KEY, name text CHECK (name <> ''), mother int REFERENCES pets, embedding vector(3));
    CREATE INDEX nearest ON pets USING hnsw (embedding vector_l2_ops);
    CREATE VIEW names AS SELECT name FROM pets;
    CREATE FUNCTION tidy() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.name := trim(NEW.name); RETURN NEW; END';
    CREATE TRIGGER tidy BEFORE UPDATE ON pets FOR EACH ROW EXECUTE FUNCTION tidy();
    INSERT INTO pets (name, embedding) VALUES ('cat', '[1,0,0]'), ('dog', '[0,1,0]')""")
info = connection.info


def call(method: str, path: str, **body: object) -> dict:
    response = client.open(path, method=method, json=body or None)
    assert response.status_code == 200, (path, response.text)
    return response.json


def expand(kind: str, path: str) -> Iterator[tuple[tuple[str, str], str]]:
    """The kind, label and path of each object below a node, apart from system catalogs and other databases."""
    for collection in call("GET", f"/browser/{kind}/children/{path}")["data"]:
        yield from members(collection, path)


def members(node: dict, parent: str) -> Iterator[tuple[tuple[str, str], str]]:
    kind = node["_type"]
    if kind.startswith("coll-"):
        for member in call("GET", f"/browser/{kind.removeprefix('coll-')}/nodes/{parent}/")["data"]:
            yield from members(member, parent)
    elif kind != "catalog" and (kind != "database" or node["label"] == info.dbname):
        path = f"{parent}/{node['_id']}"
        yield (kind, node["label"]), path
        if node["inode"]:
            yield from expand(kind, path)


address = {"host": info.host, "port": info.port, "db": info.dbname, "username": info.user, "password": info.password}
server = call("POST", "/browser/server/obj/1/", name="test", connect_now=True, **address)["node"]
assert server["connected"]
tree = dict(expand("server", f"1/{server['_id']}"))

# The Properties and SQL tabs.
for kind, label, definition in [
    ("database", info.dbname, "CREATE DATABASE"),
    ("role", info.user, "SUPERUSER"),
    ("schema", "public", "CREATE SCHEMA"),
    ("extension", "vector", "CREATE EXTENSION"),
    ("type", "mood", "('calm', 'wild')"),
    ("table", "pets", "embedding vector(3)"),
    ("column", "mother", "mother integer"),
    ("foreign_key", "pets_mother_fkey", "REFERENCES public.pets (id)"),
    ("index", "nearest", "USING hnsw"),
    ("sequence", "pets_id_seq", "INCREMENT 1"),
    ("view", "names", "FROM pets"),
    ("trigger", "tidy", "BEFORE UPDATE"),
]:
    assert label in call("GET", f"/browser/{kind}/obj/{tree[kind, label]}").values()
    shown = call("GET", f"/browser/{kind}/sql/{tree[kind, label]}")
    assert definition in shown, shown

# View/Edit Data, in the editor with the number 1.
ALL_ROWS = 3
table = tree["table", "pets"]
call(
    "POST", f"/sqleditor/initialize/viewdata/1/{ALL_ROWS}/table/{tree['database', info.dbname]}/{table.split('/')[-1]}"
)
assert call("GET", "/sqleditor/view_data/start/1")["data"]["can_edit"]
deadline = time.monotonic() + 180
while (grid := call("GET", "/sqleditor/poll/1")["data"])["status"] == "Busy" and time.monotonic() < deadline:
    time.sleep(0.1)
assert [(row[1], row[3]) for row in grid["result"]] == [("cat", "[1,0,0]"), ("dog", "[0,1,0]")], grid
edit = {"primary_keys": {"id": 1}, "data": {"name": " kitten ", "embedding": "[1,1,0]"}}
saved = call("POST", "/sqleditor/save/1", updated={"0": edit})["data"]
assert saved["status"], saved
assert connection.execute("SELECT name, embedding FROM pets WHERE id = 1").fetchall() == [("kitten", "[1,1,0]")]
call("DELETE", "/sqleditor/close/1")

call("DELETE", f"/browser/table/delete/{table}")
assert connection.execute("SELECT to_regclass('pets'), to_regclass('names')").fetchall() == [(None, None)]
