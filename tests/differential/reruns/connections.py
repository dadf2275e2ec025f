"""Sends one statement to both servers at once and compares the answers.

This is the inner loop of the test, so it uses libpq directly and compares bytes first.
"""

import os
import re
import select
from collections import Counter
from dataclasses import dataclass
from typing import Self

from psycopg import pq

from . import values
from .schema import TABLES
from .syntax import Command, Execution, Statement

OIDS = {
    "bool": 16,
    "bigint": 20,
    "int": 23,
    "text": 25,
    "float8": 701,
    "date": 1082,
    "timestamp": 1114,
    "timestamptz": 1184,
    "interval": 1186,
    "numeric": 1700,
    "jsonb": 3802,
    "vector": 0,
    "bool[]": 1000,
    "int[]": 1007,
    "text[]": 1009,
    "bigint[]": 1016,
    "float8[]": 1022,
    "date[]": 1182,
    "timestamptz[]": 1185,
    "numeric[]": 1231,
}
SESSION = (
    Command("SET statement_timeout = '120s'"),
    Command("SET client_min_messages = error"),
    Command("SET jit = off", "reference"),
    Command("SET max_parallel_workers_per_gather = 0", "reference"),
    Command("SET synchronous_commit = off", "reference"),
    # These make searches of the vector indexes exhaustive.
    Command("SET hnsw.ef_search = 1000", "quiver"),
    Command("SET ivfflat.probes = 100", "quiver"),
)
# Which constraint a write violates first depends on the order of its rows.
ROW_ERRORS = {"21000", "23502", "23505", "23514"}
# A server that has not answered by then has ignored `statement_timeout`.
ANSWER_SECONDS = 240
TIMED_OUT = "57014"
UNSUPPORTED = "0A000"

Row = tuple[bytes | None, ...]


@dataclass
class Answer:
    """A server's answer."""

    sqlstate: str
    # The command tag, or the message of an error.
    text: str
    rows: list[Row]


@dataclass
class Mismatch:
    """Two answers that differ. `kind` is the same for differences that look alike."""

    kind: str
    expected: Answer
    actual: Answer

    def describe(self) -> str:
        def shown(answer: Answer, other: Answer) -> str:
            if answer.sqlstate:
                return f"{answer.sqlstate} {answer.text[:400]}"
            rows, others = answer.rows, other.rows
            own = list((Counter(rows) - Counter(others)).elements())
            cells = ["|".join("NULL" if it is None else it.decode()[:40] for it in row) for row in (own or rows)[:8]]
            return f"{answer.text}, {'only here' if own else 'rows'}: {'; '.join(cells)}"

        return f"PostgreSQL: {shown(self.expected, self.actual)}\nQuiver:     {shown(self.actual, self.expected)}"


def compare(
    expected: Answer, actual: Answer, sorted_by: tuple[int, ...] = (), is_write: bool = False
) -> Mismatch | None:
    if expected.sqlstate or actual.sqlstate:
        if expected.sqlstate == actual.sqlstate or is_write and {expected.sqlstate, actual.sqlstate} <= ROW_ERRORS:
            return None
        message = re.sub(r'\d+|"[^"]*"', "_", (actual if actual.sqlstate else expected).text[:200])[:70]
        kind = f"{actual.sqlstate or 'success'} instead of {expected.sqlstate or 'success'}: {message}"
        return Mismatch(kind, expected, actual)
    if expected.rows != actual.rows:
        wanted, found = expected.rows, actual.rows
        if Counter(wanted) != Counter(found):
            return Mismatch("rows", expected, actual)
        if any(a[place] != b[place] for place in sorted_by for a, b in zip(wanted, found, strict=True)):
            return Mismatch("order", expected, actual)
    return None if expected.text == actual.text else Mismatch("command tag", expected, actual)


def receive(connection: pq.abc.PGconn) -> Answer:
    if not select.select([connection.socket], [], [], ANSWER_SECONDS)[0]:
        raise ConnectionError(f"no answer in {ANSWER_SECONDS} seconds")
    result = connection.get_result()
    while connection.get_result() is not None:
        pass
    if result is None or connection.status != pq.ConnStatus.OK:
        raise ConnectionError(f"the server closed the connection: {connection.get_error_message()}")
    if result.status == pq.ExecStatus.FATAL_ERROR:
        sqlstate = result.error_field(pq.DiagnosticField.SQLSTATE) or b"none"
        message = result.error_field(pq.DiagnosticField.MESSAGE_PRIMARY) or b""
        return Answer(sqlstate.decode(), message.decode(), [])
    value, columns = result.get_value, range(result.nfields)
    rows = [tuple([value(row, column) for column in columns]) for row in range(result.ntuples)]
    return Answer("", (result.command_status or b"").decode(), rows)


def written_rows(execution: Execution) -> str:
    """Returns a query for the effect of a write: the rows with its revision, or the keys that a DELETE has left."""
    table = TABLES[execution.statement.table]
    for parameter in execution.statement.parameters:
        if parameter.domain is values.REVISION:
            return f"SELECT {table.names} FROM {table.name} WHERE rev = {execution.values[parameter]}"
    return f"SELECT count(*), sum({table.fields[0].name}), sum(g) FROM {table.name}"


class Servers:
    """A new session on each server, in an empty schema that is dropped at the end."""

    def __init__(self, reference_url: str, quiver_url: str):
        self.reference, self.quiver = self.both = [pq.PGconn.connect(it.encode()) for it in (reference_url, quiver_url)]
        for connection in self.both:
            if connection.status != pq.ConnStatus.OK:
                raise ConnectionError(connection.get_error_message())
        self.schema = f"reruns_{os.getpid()}"
        self.prepared: dict[tuple[Statement, str], bytes] = {}

    def __enter__(self) -> Self:
        commands = (f"DROP SCHEMA IF EXISTS {self.schema} CASCADE", f"CREATE SCHEMA {self.schema}")
        for command in (*SESSION, *map(Command, commands), Command(f"SET search_path = {self.schema}, public")):
            self.require(command)
        return self

    def __exit__(self, *_: object) -> None:
        for connection in self.both:
            if connection.transaction_status not in (pq.TransactionStatus.ACTIVE, pq.TransactionStatus.UNKNOWN):
                connection.exec_(b"ROLLBACK")
                connection.exec_(f"DROP SCHEMA {self.schema} CASCADE".encode())
            connection.finish()

    @property
    def in_transaction(self) -> bool:
        return self.reference.transaction_status != pq.TransactionStatus.IDLE

    def has_setting(self, name: str) -> bool:
        self.quiver.send_query(f"SHOW {name}".encode())
        return not receive(self.quiver).sqlstate

    def ask(self, text: str) -> tuple[Answer, Answer]:
        for connection in self.both:
            connection.send_query(text.encode())
        return receive(self.reference), receive(self.quiver)

    def command(self, command: Command) -> Mismatch | None:
        if not command.only:
            expected, actual = self.ask(command.text)
        else:
            connection = self.quiver if command.only == "quiver" else self.reference
            connection.send_query(command.text.encode())
            actual = receive(connection)
            expected = Answer("", actual.text, []) if command.only == "quiver" else actual
        if expected.sqlstate:
            raise RuntimeError(f"PostgreSQL refuses {command.text}: {expected.text}")
        return compare(expected, actual)

    def require(self, command: Command) -> None:
        if mismatch := self.command(command):
            raise RuntimeError(f"{command.text}\n{mismatch.describe()}")

    def execute(self, execution: Execution) -> tuple[Answer, Answer]:
        statement, protocol = execution.statement, execution.protocol
        if protocol == "text":
            return self.ask(statement.with_literals(execution.values))
        arguments = [None if (it := execution.values[key]) is None else it.encode() for key in statement.parameters]
        if protocol == "unnamed":
            text = statement.with_placeholders(are_declared=False).encode()
            for connection in self.both:
                connection.send_query_params(text, arguments)
            return receive(self.reference), receive(self.quiver)
        name = self.prepared.get((statement, protocol))
        if not name:
            name = os.urandom(8).hex().encode()
            text = statement.with_placeholders(are_declared=protocol == "declared").encode()
            types = [OIDS[it.type] for it in statement.parameters] if protocol == "declared" else None
            for connection in self.both:
                connection.send_prepare(name, text, types)
            expected, actual = receive(self.reference), receive(self.quiver)
            if expected.sqlstate or actual.sqlstate:
                return expected, actual
            self.prepared[statement, protocol] = name
        for connection in self.both:
            connection.send_query_prepared(name, arguments)
        return receive(self.reference), receive(self.quiver)

    def check(self, execution: Execution) -> tuple[Answer, Answer, Mismatch | None]:
        """Executes a statement and compares the answers, and after a write the rows that it has changed."""
        statement = execution.statement
        expected, actual = self.execute(execution)
        if expected.sqlstate == TIMED_OUT or expected.sqlstate and statement.may_stop_early:
            return expected, actual, None
        mismatch = compare(expected, actual, statement.sorted_by, bool(statement.table))
        if statement.table and not mismatch and not expected.sqlstate:
            mismatch = compare(*self.ask(written_rows(execution)))
            if mismatch:
                mismatch.kind = f"written {mismatch.kind}"
        return expected, actual, mismatch
