"""The definitions of a restored table, or of a clone of the past, mean the objects that they meant then."""

import os

import psycopg
import pytest
from harness import servers

pytestmark = pytest.mark.skipif("QUIVER_BIN" not in os.environ, reason="QUIVER_BIN names no binary")

SETUP = """
CREATE COLLATION caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
CREATE TYPE state AS ENUM ('new', 'old');
CREATE FUNCTION answer() RETURNS int RETURN 42;
CREATE TABLE t (word text CHECK (word <> 'bad' COLLATE caseless), n int DEFAULT answer(), s state DEFAULT 'new');
INSERT INTO t (word) VALUES ('first')
"""
CHANGES = """
DROP TABLE t;
ALTER COLLATION caseless RENAME TO folded;
ALTER TYPE state RENAME VALUE 'new' TO 'fresh';
ALTER FUNCTION answer RENAME TO former_answer;
CREATE FUNCTION answer() RETURNS int RETURN 0
"""


@pytest.fixture
def db(tmp_path):
    with (
        servers.quiver(os.environ["QUIVER_BIN"]) as server,
        psycopg.connect(server.url(), autocommit=True) as connection,
    ):
        connection.execute(f"ALTER DATABASE {server.database} SET quiver.history_retention = '1h'")
        connection.execute(SETUP)
        connection.execute(f"BACKUP TO '{tmp_path}/backup'")
        yield connection


@pytest.mark.parametrize(
    "copy", ["RESTORE TABLE t FROM '{place}/backup' AS c", "CREATE TABLE c CLONE t AS OF SYSTEM TIME '{then}'"]
)
def test_definitions_follow_later_renames(db, tmp_path, copy):
    (then,) = db.execute("SELECT clock_timestamp()::text").fetchone()
    db.execute(CHANGES)
    db.execute(copy.format(place=tmp_path, then=then))
    assert db.execute("INSERT INTO c (word) VALUES ('good') RETURNING n, s").fetchall() == [(42, "fresh")]
    with pytest.raises(psycopg.errors.CheckViolation):
        db.execute("INSERT INTO c (word) VALUES ('BAD')")
    with pytest.raises(psycopg.errors.DependentObjectsStillExist):
        db.execute("DROP FUNCTION former_answer")


def test_dropped_objects_are_reported(db, tmp_path):
    notices = []
    db.execute("DROP FUNCTION answer CASCADE")
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    db.execute(f"RESTORE TABLE t FROM '{tmp_path}/backup' AS c")
    assert db.execute("SELECT word, n FROM c").fetchall() == [("first", 42)]
    assert any("answer()" in notice for notice in notices)
    db.execute("DROP TABLE t, c; DROP COLLATION caseless")
    with pytest.raises(psycopg.errors.UndefinedObject):
        db.execute(f"RESTORE TABLE t FROM '{tmp_path}/backup' AS c")
