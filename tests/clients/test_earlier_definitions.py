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


@pytest.mark.slow(share=2)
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


@pytest.mark.slow(share=2)
@pytest.mark.parametrize("time", ["", "AS OF SYSTEM TIME '{then}'"], ids=["present", "past"])
def test_definitions_of_a_clone_name_the_copies_of_owned_sequences(db, time):
    db.execute("""
        CREATE SCHEMA trial;
        CREATE SEQUENCE shared;
        CREATE SEQUENCE invoices START 500;
        CREATE TABLE orders (
            id serial, code text DEFAULT 'order-' || currval('orders_id_seq'),
            invoice text DEFAULT 'invoice-' || nextval('invoices'), turn bigint DEFAULT nextval('shared') * 10);
        ALTER TABLE orders ADD CHECK (id = currval('orders_id_seq'));
        ALTER SEQUENCE invoices OWNED BY orders.invoice;
        INSERT INTO orders DEFAULT VALUES
    """)
    (then,) = db.execute("SELECT clock_timestamp()::text").fetchone()
    db.execute(f"CREATE TABLE trial.copy CLONE orders {time.format(then=then)}")
    db.execute("SELECT setval('trial.copy_id_seq', 100), setval('trial.copy_invoice_seq', 900)")
    insert = "INSERT INTO {} DEFAULT VALUES RETURNING *"
    assert db.execute(insert.format("trial.copy")).fetchone() == (101, "order-101", "invoice-901", 20)
    assert db.execute(insert.format("orders")).fetchone() == (2, "order-2", "invoice-501", 30)
    db.execute("DROP TABLE orders")
    assert db.execute(insert.format("trial.copy")).fetchone() == (102, "order-102", "invoice-902", 40)
