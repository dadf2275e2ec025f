"""Runs rounds on both servers and collects the differences."""

from collections import Counter, defaultdict
from dataclasses import dataclass, field

from .connections import TIMED_OUT, UNSUPPORTED, Answer, Mismatch, Servers, compare
from .rounds import SWITCHES, Round
from .schema import TABLES
from .syntax import Command, Execution, Setting, Statement, Step


@dataclass
class Difference:
    """A difference, with what is needed to reproduce it.

    `changes` are the earlier steps that changed data, schema or settings. `history` are the executions of the
    statement, of which the last one differed; it is empty if the last of the changes is what differed.
    """

    seed: int
    mismatch: Mismatch
    setup: list[Command]
    changes: list[Step]
    history: list[Execution]

    @property
    def group(self) -> str:
        """Errors are grouped by their message, and wrong results by the shape of the statement."""
        if self.mismatch.expected.sqlstate or self.mismatch.actual.sqlstate:
            return self.mismatch.kind
        return f"{self.mismatch.kind} of {self.history[-1].statement.shape if self.history else 'a command'}"


@dataclass
class Tally:
    """What was executed. `refused` counts the executions of statements that Quiver always refuses with 0A000."""

    statements: int = 0
    executions: int = 0
    with_rows: int = 0
    errors: Counter[str] = field(default_factory=Counter)
    refused: Counter[str] = field(default_factory=Counter)

    def add(self, other: "Tally") -> None:
        self.statements += other.statements
        self.executions += other.executions
        self.with_rows += other.with_rows
        self.errors += other.errors
        self.refused += other.refused

    def describe(self) -> str:
        lines = [f"{self.executions} executions of {self.statements} statements; {self.with_rows} found or wrote rows"]
        lines.append(f"errors of PostgreSQL: {dict(self.errors.most_common())}")
        return "\n".join(lines + [f"{count} refused: {kind}" for kind, count in self.refused.most_common()])


class Runner:
    """Runs one round.

    After a difference it drops the statement and goes on, unless the servers' data may now differ.
    """

    def __init__(self, servers: Servers, round_: Round):
        self.servers = servers
        self.round = round_
        self.tally = Tally()
        self.differences: list[Difference] = []
        self.changes: list[Step] = []
        self.histories: defaultdict[Statement, list[Execution]] = defaultdict(list)
        self.dropped: set[Statement] = set()
        self.settings: dict[str, str] = {}
        # The statements and protocols for which Quiver has answered.
        self.answered: set[tuple[Statement, str]] = set()

    def run(self, executions: int) -> None:
        missing = [it for it in SWITCHES if not self.servers.has_setting(it)]
        for command in self.round.setup:
            self.servers.require(command)
        for step in self.round.steps():
            if self.tally.executions >= min(executions, self.round.executions):
                break
            if isinstance(step, Execution):
                if self.is_comparable(step.statement) and not self.execute(step):
                    return
            elif not (isinstance(step, Setting) and step.name in missing) and not self.change(step):
                return
        for table in TABLES.values():
            query = f"SELECT {table.names}, rev FROM {table.name}"
            if mismatch := compare(*self.servers.ask(query)):
                self.changes.append(Command(query))
                self.record(mismatch, [])

    def is_comparable(self, statement: Statement) -> bool:
        """Only a scan in index order stops before the rows that fail, and an optional rule chooses that scan."""
        reads_all = self.settings.get("quiver.enable_optional_rules") == "off"
        return statement not in self.dropped and not (statement.may_stop_early and reads_all)

    def record(self, mismatch: Mismatch, history: list[Execution]) -> None:
        self.differences.append(Difference(self.round.seed, mismatch, self.round.setup, list(self.changes), history))

    def change(self, step: Command | Setting) -> bool:
        """Runs a command, and returns whether the round can go on."""
        self.changes.append(step)
        if isinstance(step, Setting):
            self.settings[step.name] = step.value
        if mismatch := self.servers.command(step.command() if isinstance(step, Setting) else step):
            self.record(mismatch, [])
        return not mismatch

    def execute(self, execution: Execution) -> bool:
        """Runs an execution, and returns whether the round can go on."""
        statement = execution.statement
        history = self.histories[statement]
        self.tally.statements += not history
        self.tally.executions += 1
        history.append(execution)
        try:
            expected, actual, mismatch = self.servers.check(execution)
        except ConnectionError as error:
            # Shrinking would lose the connection again and again, so the statement is reported as it is.
            self.changes.append(execution)
            self.record(Mismatch("lost connection", Answer("", "not read", []), Answer("08006", str(error), [])), [])
            return False
        if expected.sqlstate:
            self.tally.errors[expected.sqlstate] += 1
        else:
            self.tally.with_rows += not expected.text.endswith(" 0")
        if not actual.sqlstate:
            self.answered.add((statement, execution.protocol))
        if mismatch and actual.sqlstate == UNSUPPORTED and (statement, execution.protocol) not in self.answered:
            # A missing feature is refused from the first execution on. A later refusal is a fault.
            self.tally.refused[actual.text[:80]] += 1
        elif mismatch:
            self.record(mismatch, history)
        is_undecided = bool(mismatch) or expected.sqlstate == TIMED_OUT
        if is_undecided:
            self.dropped.add(statement)
        if self.servers.in_transaction and (expected.sqlstate or actual.sqlstate or is_undecided and statement.table):
            # The remaining steps of the transaction still need a transaction and its savepoint.
            return all(self.change(Command(it)) for it in ("ROLLBACK", "BEGIN", "SAVEPOINT s"))
        if statement.table and not expected.sqlstate:
            self.changes.append(execution)
        return not (is_undecided and statement.table)
