"""Portals that are bound on a follower and executed on the leader. libpq cannot limit the rows of an Execute, so these tests speak the protocol."""

import contextlib
import os
import signal
import socket
import struct
import time
from collections.abc import Iterator

import psycopg
import pytest
from harness import nodes
from test_reads import on_follower


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[nodes.Cluster]:
    with nodes.cluster(nodes.binary(), str(tmp_path_factory.mktemp("portals"))) as cluster:
        yield cluster


def message(kind: bytes, body: bytes) -> bytes:
    return kind + struct.pack("!i", len(body) + 4) + body


def bound(query: str, portal: str = "", name: str = "") -> bytes:
    """Parse and Bind."""
    return message(b"P", f"{name}\0{query}\0\0\0".encode()) + message(b"B", f"{portal}\0{name}\0".encode() + bytes(6))


def execute(portal: str = "", rows_max: int = 0) -> bytes:
    return message(b"E", f"{portal}\0".encode() + struct.pack("!i", rows_max))


def answers(connection: psycopg.Connection, *messages: bytes) -> list[str]:
    """Sends the messages and a Sync. Returns the values of rows, the tags, the errors and the status of the transaction."""
    found = []
    with socket.socket(fileno=os.dup(connection.fileno())) as line, line.makefile("rb") as stream:
        line.settimeout(nodes.PATIENCE)
        line.sendall(b"".join(messages) + message(b"S", b""))
        while True:
            kind, length = struct.unpack("!ci", stream.read(5))
            body = stream.read(length - 4)
            if kind in b"DCEZ":
                found.append((body[6:] if kind == b"D" else body).decode().rstrip("\0"))
            if kind == b"Z":
                return found


def test_an_execute_with_a_limit_runs_its_own_statement(cluster: nodes.Cluster) -> None:
    """pgjdbc sends all of these with a limit."""
    for statement, expected in [("COMMIT", ["COMMIT", "I"]), ("VALUES (2), (3)", ["2", "T"])]:
        with on_follower(cluster) as connection:
            begun = answers(connection, bound("BEGIN"), execute(), bound("SELECT 1", name="one"), execute())
            assert begun == ["BEGIN", "1", "SELECT 1", "T"]
            assert answers(connection, bound(statement), execute(rows_max=1)) == expected
            connection.close()


def test_a_portal_outlives_the_statement_that_it_was_bound_to(cluster: nodes.Cluster) -> None:
    with on_follower(cluster) as connection:
        assert answers(connection, bound("BEGIN"), execute(), bound("SELECT 1", "a"), bound("SELECT 2", "b"))[-1] == "T"
        assert answers(connection, execute("a", 5), execute("b", 5)) == ["1", "SELECT 1", "2", "SELECT 1", "T"]
        connection.close()


def test_a_message_that_was_read_ahead_sees_what_was_acknowledged_before_it(cluster: nodes.Cluster) -> None:
    with on_follower(cluster) as connection, cluster.connect(cluster.leader()) as writer:
        writer.execute("CREATE TABLE ahead AS SELECT 0 AS n")
        for n in range(1, 5):
            # Without a Sync, and suspended: nothing ends the first statement before the second one begins.
            slow = bound("SELECT pg_sleep(0.25) FROM ahead, generate_series(1, 2)") + execute(rows_max=1)
            os.write(connection.fileno(), slow)
            time.sleep(0.1)
            writer.execute("UPDATE ahead SET n = %s", [n])
            assert answers(connection, bound("SELECT n FROM ahead"), execute())[1] == str(n)


def test_a_wait_for_the_catalog_ends_at_the_statement_timeout(cluster: nodes.Cluster) -> None:
    leader = cluster.leader()
    with on_follower(cluster) as connection:
        connection.execute("SET statement_timeout = 100")
        connection.pgconn.prepare(b"named", b"SELECT $1::regclass")
        cluster.signal(leader, signal.SIGSTOP)
        try:
            # Longer than a read lease.
            time.sleep(0.1)
            answer = connection.pgconn.exec_prepared(b"named", [b"pg_class"])
        finally:
            cluster.signal(leader, signal.SIGCONT)
        assert answer.error_field(psycopg.pq.DiagnosticField.SQLSTATE) == b"57014"


def test_a_statement_that_a_second_leader_was_told_of_can_be_closed(cluster: nodes.Cluster) -> None:
    cluster.execute("CREATE TABLE closed (n int)")
    own, heir = (number for number in cluster.nodes if number != cluster.leader())
    insert = bound("INSERT INTO closed VALUES (1)", name="a") + execute()
    with on_follower(cluster, own) as connection:
        assert answers(connection, insert) == ["INSERT 0 1", "I"]
        with contextlib.suppress(psycopg.OperationalError), cluster.connect(cluster.leader()) as admin:
            admin.execute("SELECT quiver.transfer_leadership(%s)", [cluster.number_of(heir)])
        cluster.wait_for("the heir leads", lambda: cluster.leader() == heir)
        connection.execute("INSERT INTO closed VALUES (2)")
        assert answers(connection, message(b"C", b"Sa\0")) == ["I"]
        assert answers(connection, insert) == ["INSERT 0 1", "I"]
