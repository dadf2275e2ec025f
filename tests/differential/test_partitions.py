"""Partitioned tables give PostgreSQL's rows and errors, on one server, through a follower and with query nodes.

Each file in `partitions` has one statement a line, and they run in order on both servers. A line between `-- try` and `-- end` runs in a
transaction that is rolled back: twice as text and twice prepared, with the rows in memory, and again after VACUUM has written segments.
Such a line may have several statements, of which the last result or the first error counts.
"""

import contextlib
import dataclasses
import os
import pathlib
from collections.abc import Iterator

import psycopg
import pytest
from harness import servers
from psycopg import pq

SCRIPTS = sorted((pathlib.Path(__file__).parent / "partitions").glob("*.sql"))
DATABASE = "partition_trees"


class Client:
    """A session in a database of its own."""

    def __init__(self, connection: psycopg.Connection):
        self.pgconn = connection.pgconn
        self.prepared: dict[str, bytes] = {}

    def run(self, text: str) -> tuple:
        return answer(self.pgconn.exec_(text.encode()), text)

    def run_prepared(self, text: str) -> tuple:
        if text not in self.prepared:
            name = f"s{len(self.prepared)}".encode()
            result = self.pgconn.prepare(name, text.encode())
            if result.status == pq.ExecStatus.FATAL_ERROR:
                return answer(result, text)
            self.prepared[text] = name
        return answer(self.pgconn.exec_prepared(self.prepared[text], []), text)

    def attempts(self, text: str) -> list[tuple]:
        answers = []
        for run in [self.run] * 2 + ([] if ";" in text else [self.run_prepared] * 2):
            self.run("BEGIN")
            answers.append(run(text))
            self.run("ROLLBACK")
        return answers


def answer(result: pq.PGresult, text: str) -> tuple:
    if result.status == pq.ExecStatus.FATAL_ERROR:
        message = None if text.endswith("-- SQLSTATE only") else result.error_field(pq.DiagnosticField.MESSAGE_PRIMARY)
        return result.error_field(pq.DiagnosticField.SQLSTATE), message
    rows = [[result.get_value(i, j) for j in range(result.nfields)] for i in range(result.ntuples)]
    return result.command_status, rows if "ORDER BY" in text else sorted(rows, key=repr)


@contextlib.contextmanager
def client_of(server: servers.Server) -> Iterator[Client]:
    with psycopg.connect(server.url(), autocommit=True) as admin:
        admin.execute(f"CREATE DATABASE {DATABASE}")
        try:
            with psycopg.connect(dataclasses.replace(server, database=DATABASE).url(), autocommit=True) as connection:
                connection.execute("CREATE EXTENSION IF NOT EXISTS vector; SET timezone = 'UTC'")
                yield Client(connection)
        finally:
            admin.execute(f"DROP DATABASE {DATABASE} WITH (FORCE)")


def steps(script: pathlib.Path) -> Iterator[tuple[str, str, bool]]:
    """For each run of a line: where it is, its text, and whether it is rolled back."""
    tried = None
    for number, text in enumerate(script.read_text().splitlines(), 1):
        if text == "-- try":
            tried = []
        elif text == "-- end":
            yield from ((f"{number}", text, True) for number, text in tried)
            yield f"{number}", "VACUUM", False
            yield from ((f"{number}, in segments", text, True) for number, text in tried)
            tried = None
        elif not text or text.startswith("--"):
            continue
        elif tried is None:
            yield f"{number}", text, False
        else:
            tried.append((number, text))


@pytest.fixture(scope="module", params=["single", "follower", "query-nodes"])
def tested(request):
    with servers.TOPOLOGIES[request.param](os.environ["QUIVER_BIN"]) as started:
        yield started


@pytest.mark.parametrize("script", SCRIPTS, ids=lambda it: it.stem)
def test_answers_are_those_of_postgresql(reference, tested, script):
    differences = {}
    with client_of(servers.at(reference.url)) as theirs, client_of(tested) as ours:
        for place, text, is_tried in steps(script):
            expected, found = (it.attempts(text) if is_tried else [it.run(text)] for it in (theirs, ours))
            assert is_tried or isinstance(expected[0][1], list) or text.endswith("-- fails"), f"{text}: {expected}"
            for run, (one, other) in enumerate(zip(expected, found, strict=True)):
                if one != other:
                    shown = f"line {place}, run {run}: {text}\n  PostgreSQL: {one!s:.600}\n  Quiver: {other!s:.600}"
                    differences.setdefault(text, shown)
    assert not differences, "\n".join(differences.values())
