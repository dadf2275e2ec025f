"""`pg_current_snapshot()` tells the reader of an outbox up to which transaction it has all events."""

import random
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
from harness import runs

SETTLED = "SELECT tx, event FROM outbox WHERE tx > %s AND tx < pg_snapshot_xmin(pg_current_snapshot()) ORDER BY tx"


@pytest.fixture
def connect(server):
    connections = []

    def connect():
        connections.append(psycopg.connect(server.url(), autocommit=True))
        return connections[-1]

    connect().execute("CREATE TABLE outbox (tx xid8 DEFAULT pg_current_xact_id(), event text)")
    yield connect
    for connection in connections[1:]:
        connection.close()
    connections[0].execute("DROP TABLE outbox")
    connections[0].close()


def events(reader):
    return [event for _, event in reader.execute(SETTLED, (0,), prepare=True)]


@pytest.mark.parametrize(("end", "expected"), [("COMMIT", ["slow", "quick"]), ("ROLLBACK", ["quick"])])
def test_an_event_waits_for_earlier_transactions(connect, end, expected):
    slow, quick, reader = connect(), connect(), connect()
    slow.execute("BEGIN; INSERT INTO outbox (event) VALUES ('slow')")
    quick.execute("INSERT INTO outbox (event) VALUES ('quick')")
    assert [events(reader) for _ in range(3)] == [[]] * 3
    (own,) = slow.execute("SELECT txid_current()").fetchone()
    assert reader.execute("SELECT txid_snapshot_xip(txid_current_snapshot())").fetchall() == [(own,)]
    slow.execute(end)
    assert events(reader) == expected


def test_a_transaction_keeps_its_snapshot(connect):
    writer, reader = connect(), connect()
    writer.execute("BEGIN; INSERT INTO outbox (event) VALUES ('unseen')")
    (tx,) = writer.execute("SELECT pg_current_xact_id()").fetchone()
    reader.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT * FROM outbox")
    writer.execute("COMMIT")
    is_visible = "SELECT pg_visible_in_snapshot(%s::xid8, pg_current_snapshot()), pg_current_snapshot()::text"
    first = reader.execute(is_visible, (tx,)).fetchone()
    assert first[0] is False
    assert reader.execute(is_visible, (tx,)).fetchone() == first
    reader.execute("COMMIT")
    assert reader.execute(is_visible, (tx,)).fetchone()[0] is True


def test_a_statement_has_one_snapshot(connect):
    assert connect().execute("SELECT pg_current_snapshot()::text = pg_current_snapshot()::text").fetchone() == (True,)


def test_a_reader_misses_no_event_of_competing_writers(connect):
    count, reader = runs.sized(40, 1000), connect()

    def write(name, connection):
        chance = random.Random(runs.SEED + name)
        for number in range(count):
            with connection.transaction():
                connection.execute("INSERT INTO outbox (event) VALUES (%s)", (f"{name} {number}",))
                connection.execute("SELECT pg_sleep(%s)", (chance.random() / 200,))

    seen = []
    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(write, name, connect()) for name in range(3)]
        is_done = False
        while not is_done:
            is_done = all(writer.done() for writer in writers)
            seen += reader.execute(SETTLED, (seen[-1][0] if seen else 0,)).fetchall()
    written = [f"{name} {number}" for name in range(3) for number in range(count)]
    assert sorted(event for _, event in seen) == sorted(written)
