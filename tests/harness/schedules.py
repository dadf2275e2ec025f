"""Runs the statements of several sessions in a given order, as PostgreSQL's isolationtester does.

After each step, the runner waits until every session is idle or waits for a lock. A step of a session that still waits is skipped.
"""

import select
import time
from dataclasses import dataclass, field

import psycopg
from psycopg import pq

SETTLE_SECONDS = 120


@dataclass(frozen=True)
class Step:
    session: int
    sql: str


@dataclass
class Outcome:
    """A line for each event, in order. `most_waiting` is the largest number of sessions that have waited at the same time."""

    lines: list[str] = field(default_factory=list)
    waited: list[str] = field(default_factory=list, compare=False)
    most_waiting: int = field(default=0, compare=False)


def describe(result: pq.abc.PGresult) -> str:
    if result.status == pq.ExecStatus.FATAL_ERROR:
        return f"ERROR {(result.error_field(pq.DiagnosticField.SQLSTATE) or b'').decode()}"
    rows = (
        ",".join((result.get_value(row, column) or b"").decode() for column in range(result.nfields))
        for row in range(result.ntuples)
    )
    return " ".join([(result.command_status or b"").decode(), *(f"({row})" for row in sorted(rows))])


class Sessions:
    """Connections to one server, which serve one schedule after another."""

    def __init__(self, url: str, count: int, settings: str = "") -> None:
        self.admin = psycopg.connect(url, autocommit=True)
        self.connections = [psycopg.connect(url, autocommit=True) for _ in range(count)]
        self.pids = [it.execute("SELECT pg_backend_pid()").fetchall()[0][0] for it in self.connections]
        self.running: dict[int, str] = {}
        self.results: dict[int, list[str]] = {}
        self.configure(settings)

    def configure(self, settings: str) -> None:
        for connection in self.connections:
            connection.execute(settings.encode())

    def close(self) -> None:
        for connection in (self.admin, *self.connections):
            connection.close()

    def run(self, setup: list[str], steps: list[Step], final: str) -> Outcome:
        """Runs the steps, commits the transactions that are still open, and adds the rows of `final`."""
        for statements in setup:
            self.admin.execute(statements.encode())
        outcome = Outcome()
        for step in steps:
            if step.session not in self.running:
                self.take(step, outcome)
        while open := [at for at in range(len(self.pids)) if at not in self.running and self.is_in_block(at)]:
            self.take(Step(open[0], "COMMIT"), outcome)
        assert not self.running, "\n".join(["a session waits although no transaction is open", *outcome.lines])
        outcome.lines.append(describe(self.admin.pgconn.exec_(final.encode())))
        return outcome

    def is_in_block(self, session: int) -> bool:
        return self.connections[session].pgconn.transaction_status != pq.TransactionStatus.IDLE

    def take(self, step: Step, outcome: Outcome) -> None:
        self.connections[step.session].pgconn.send_query(step.sql.encode())
        self.running[step.session], self.results[step.session] = step.sql, []
        finished = self.settle()
        outcome.lines.append(f"{step.session}: {step.sql} -> {finished.pop(step.session, 'waits')}")
        outcome.lines.extend(f"   {session} goes on -> {finished[session]}" for session in sorted(finished))
        outcome.waited.extend([step.sql] if step.session in self.running else [])
        outcome.most_waiting = max(outcome.most_waiting, len(self.running))

    def settle(self) -> dict[int, str]:
        """Returns the results of the statements that have finished."""
        finished, deadline, stable = {}, time.monotonic() + SETTLE_SECONDS, 0
        # Two looks are needed, because a session can be woken between the looks at two others.
        while self.running and stable < 2:
            assert time.monotonic() < deadline, f"these statements neither finish nor wait: {self.running}"
            readable, _, _ = select.select([self.connections[at].pgconn.socket for at in self.running], [], [], 0.003)
            for session in [at for at in self.running if self.has_finished(at)]:
                finished[session] = "; ".join(self.results[session])
                del self.running[session]
            stable = stable + 1 if not readable and self.all_wait() else 0
        return finished

    def has_finished(self, session: int) -> bool:
        connection = self.connections[session].pgconn
        connection.consume_input()
        while not connection.is_busy():
            if (result := connection.get_result()) is None:
                return True
            self.results[session].append(describe(result))
        return False

    def all_wait(self) -> bool:
        """Whether every running statement waits for an idle session. A deadlock does not count, because it is about to be broken."""
        ask = "SELECT pg_blocking_pids(%s)"
        left = {self.pids[at]: self.admin.execute(ask, [self.pids[at]]).fetchall()[0][0] for at in self.running}
        while stuck := [pid for pid, blockers in left.items() if blockers and not left.keys() & blockers]:
            left = {pid: blockers for pid, blockers in left.items() if pid not in stuck}
        return not left
