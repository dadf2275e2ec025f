"""Portals that are bound on a follower and executed on the leader. libpq cannot limit the rows of an Execute, so these tests speak the protocol."""

import os
import socket
import struct
from collections.abc import Iterator

import psycopg
import pytest
from harness import nodes
from test_tokens import on_follower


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
