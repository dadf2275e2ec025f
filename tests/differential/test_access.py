"""Privileges and row-level security allow and refuse the same as in PostgreSQL, on one server, through a follower and with query nodes.

Each file in `access` has one statement a line. Its statements run in order on both servers, except those between `-- for ROLE…` and
`-- end`. Each of these runs in a transaction that is rolled back: as every role, as text and prepared, and more than once. All of that
happens in one session, so that a plan which was cached for one role, or before a REVOKE, comes up again afterwards. A line that
ends with `-- as text` is not prepared.
"""

import contextlib
import dataclasses
import os
import pathlib

import psycopg
import pytest
from harness import runs, servers
from psycopg import pq

SCRIPTS = sorted((pathlib.Path(__file__).parent / "access").glob("*.sql"))
DATABASE = "access_control"
ROLES = ["keeper", "ann", "ben", "staff", "auditor", "nobody_else"]
# The errors whose messages are compared too.
WORDED = {"42501", "42P17", "2BP01", "42710", "42704", "42809"}
# The errors whose details have the values of a row.
DETAILED = {"23502", "23503", "23505", "23514"}


class Client:
    """A session in a database of its own."""

    def __init__(self, connection: psycopg.Connection):
        self.pgconn = connection.pgconn
        self.prepared: dict[str, bytes] = {}

    def run(self, text: str) -> tuple:
        return self.answer(self.pgconn.exec_(text.encode()))

    def run_prepared(self, text: str) -> tuple:
        if text not in self.prepared:
            name = f"s{len(self.prepared)}".encode()
            result = self.pgconn.prepare(name, text.encode())
            if result.status == pq.ExecStatus.FATAL_ERROR:
                return self.answer(result)
            self.prepared[text] = name
        return self.answer(self.pgconn.exec_prepared(self.prepared[text], []))

    def answer(self, result: pq.PGresult) -> tuple:
        lines = []
        if result.status == pq.ExecStatus.COPY_IN:
            self.pgconn.put_copy_end()
        elif result.status == pq.ExecStatus.COPY_OUT:
            while (line := self.pgconn.get_copy_data(0))[0] > 0:
                lines.append(bytes(line[1]))
        while later := self.pgconn.get_result():
            result = later
        if result.status == pq.ExecStatus.FATAL_ERROR:
            fields = pq.DiagnosticField
            state = result.error_field(fields.SQLSTATE).decode()
            message = result.error_field(fields.MESSAGE_PRIMARY) if state in WORDED else b""
            # PostgreSQL uses both words for a table.
            message = message.replace(b"owner of relation", b"owner of table")
            return (state, message, result.error_field(fields.MESSAGE_DETAIL) if state in DETAILED else None)
        rows = [[result.get_value(i, j) for j in range(result.nfields)] for i in range(result.ntuples)]
        return result.command_status, sorted(rows + lines, key=repr)

    def attempts(self, role: str, text: str) -> list[tuple]:
        answers = []
        # A plan of EXPLAIN is not compared, only whether there is one.
        for run in [self.run] * 2 + [self.run if text.endswith("-- as text") else self.run_prepared] * 2:
            self.run(f"BEGIN; SET LOCAL ROLE {role}")
            answer = run(text)
            answers.append(answer[:1] if answer[0] == b"EXPLAIN" else answer)
            self.run("ROLLBACK")
        return answers


@contextlib.contextmanager
def client_of(server: servers.Server):
    with psycopg.connect(server.url(), autocommit=True) as admin:
        admin.execute(f"CREATE DATABASE {DATABASE}")
        for role in ROLES:
            admin.execute(f"CREATE ROLE {role}")
        try:
            with psycopg.connect(dataclasses.replace(server, database=DATABASE).url(), autocommit=True) as connection:
                connection.execute("CREATE EXTENSION IF NOT EXISTS vector")
                connection.execute(f"GRANT CREATE ON SCHEMA public TO {ROLES[0]}")
                yield Client(connection)
        finally:
            admin.execute(f"DROP DATABASE {DATABASE} WITH (FORCE)")
            admin.execute(f"DROP ROLE {', '.join(ROLES)}")


# A usual run has time for one topology per file. Only the first two files have searches, which query nodes run.
USUAL_TOPOLOGIES = {"privileges": "follower", "row_security": "query-nodes"}
RUNS = [
    (topology, script)
    for topology in ["single", "follower", "query-nodes"]
    for script in SCRIPTS
    if runs.IS_LONG or topology == USUAL_TOPOLOGIES.get(script.stem, "single")
]


@pytest.fixture(scope="module")
def tested(request):
    with servers.TOPOLOGIES[request.param](os.environ["QUIVER_BIN"]) as started:
        yield started


@pytest.mark.slow
@pytest.mark.parametrize(("tested", "script"), RUNS, indirect=["tested"], ids=lambda it: getattr(it, "stem", it))
def test_the_same_is_allowed_and_refused(reference, tested, script):
    differences, roles = [], []
    with client_of(servers.at(reference.url)) as theirs, client_of(tested) as ours:
        for number, text in enumerate(script.read_text().splitlines(), 1):
            if text.startswith(("-- for ", "-- end")):
                roles = text.split()[2:]
            elif text and not text.startswith("--"):
                for role in roles or [None]:
                    expected, found = (it.attempts(role, text) if role else [it.run(text)] for it in (theirs, ours))
                    wrong = [(at, one, other) for at, (one, other) in enumerate(zip(expected, found)) if one != other]
                    for at, one, other in wrong[:1]:
                        differences.append(
                            f"{number} as {role}, run {at}: {text}\n  PostgreSQL: {one}\n  Quiver: {other}"
                        )
    assert not differences, "\n".join(differences)
