"""Shrinks a difference and writes it as an SQL script.

The round's state is built again, without the earlier writes if the difference shows without them. Then executions and
parts of the statement are left out for as long as the same kind of difference remains.
"""

import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace

from .connections import SESSION, TIMED_OUT, Mismatch, Servers, written_rows
from .rounds import SWITCHES
from .runner import Difference
from .syntax import OPTIONAL, QUERY, Command, Execution, Node, Part, Setting, Statement, Step, descendants
from .values import quoted

SHRINK_SECONDS = 15


@dataclass
class Report:
    """A difference for a reader. `summary` has the statement and both answers; `script` reproduces it in psql."""

    seed: int
    summary: str
    script: str


def substituted(part: Part, old: Node, new: Part) -> Part:
    """Replaces a node wherever it occurs. Subtrees without it stay the same objects."""
    if part is old:
        return new
    if not isinstance(part, Node):
        return part
    parts = tuple(substituted(it, old, new) for it in part.parts)
    return part if parts == part.parts else Node(parts, part.kind)


def replacements(node: Node) -> Iterator[Part]:
    """Yields simpler nodes that could stand in the place of this one."""
    if node.kind == OPTIONAL:
        yield ""
    elif node.kind and node.kind != QUERY:
        yield "true" if node.kind == "bool" else f"NULL::{node.kind}"
        yield from nearest(node, node.kind)


def nearest(node: Node, kind: str) -> Iterator[Node]:
    for child in node.parts:
        if isinstance(child, Node):
            yield from [child] if child.kind == kind else nearest(child, kind)


class Reducer:
    """Shrinks one difference on servers that have the state in which it occurred."""

    def __init__(self, servers: Servers, mismatch: Mismatch, history: list[Execution]):
        self.servers = servers
        self.mismatch = mismatch
        self.history = history
        self.trials = 0

    def attempt(self, statement: Statement, history: list[Execution]) -> bool:
        """Runs the statement with the values of the executions, and keeps them if the difference shows."""
        self.trials += 1
        # Blanks make it a new statement for the plan cache.
        fresh = replace(statement, tree=Node((" " * self.trials, statement.tree)))
        undo = ("SAVEPOINT trial", "ROLLBACK TO trial") if self.servers.in_transaction else ("BEGIN", "ROLLBACK")
        is_undone = self.servers.in_transaction or statement.table
        for count, execution in enumerate(history, 1):
            if is_undone:
                self.servers.require(Command(undo[0]))
            _, _, mismatch = self.servers.check(replace(execution, statement=fresh))
            if is_undone:
                self.servers.require(Command(undo[1]))
            if mismatch and mismatch.kind == self.mismatch.kind:
                self.mismatch = mismatch
                self.history = [replace(it, statement=statement) for it in history[:count]]
                return True
        return False

    @property
    def statement(self) -> Statement:
        return self.history[-1].statement

    def shorten_history(self) -> bool:
        """Returns whether the difference can be reproduced at all."""
        last = self.history[-1]
        earlier = [it for it in self.history[:-1] if it.protocol == last.protocol]
        candidates = [[replace(last, protocol="text")], [last] * 3, *([it, it, last] for it in earlier[1:2])]
        return any(self.attempt(self.statement, it) for it in (*candidates, [*earlier, last], self.history))

    def shrink(self) -> None:
        tried: set[Node] = set()
        deadline = time.monotonic() + SHRINK_SECONDS
        while self.shrink_once(tried, deadline):
            pass
        if len(self.history) > 1:
            self.shorten_history()

    def shrink_once(self, tried: set[Node], deadline: float) -> bool:
        statement = self.statement
        for node in descendants(statement.tree):
            if node in tried or time.monotonic() > deadline:
                continue
            tried.add(node)
            is_subquery = node.kind == QUERY and node is not statement.tree
            if is_subquery and self.attempt(Statement(node, statement.shape), self.history):
                return True
            for new in replacements(node):
                tree = Node((substituted(statement.tree, node, new),))
                if self.attempt(replace(statement, tree=tree), self.history):
                    return True
        return False

    def cures(self, changed: list[Setting]) -> list[str]:
        """Returns the settings that remove the difference when they are turned off."""
        found = []
        for name in SWITCHES:
            if Setting(name, "off") not in changed and self.servers.has_setting(name):
                self.servers.require(Setting(name, "off").command())
                found += [] if self.attempt(self.statement, self.history) else [name]
                self.servers.require(Setting(name, "on").command())
        return found


def script(steps: list[Step]) -> list[str]:
    """Returns the steps as SQL for Quiver. The protocol's prepared statements become PREPARE and EXECUTE."""
    lines: list[str] = []
    names: dict[Statement, str] = {}
    for step in steps:
        if not isinstance(step, Execution):
            command = step.command() if isinstance(step, Setting) else step
            lines += [command.text + ";"] * (command.only != "reference")
            continue
        statement, are_declared = step.statement, step.protocol == "declared"
        if step.protocol == "text":
            lines.append(statement.with_literals(step.values) + ";")
            continue
        if statement not in names:
            names[statement] = f"p{len(names)}"
            types = f" ({', '.join(it.type for it in statement.parameters)})" * bool(
                are_declared and statement.parameters
            )
            lines.append(f"PREPARE {names[statement]}{types} AS {statement.with_placeholders(are_declared)};")
        arguments = ", ".join(
            "NULL" if (it := step.values[key]) is None else quoted(it) for key in statement.parameters
        )
        lines.append(f"EXECUTE {names[statement]}{f' ({arguments})' if arguments else ''};")
    return lines


def replay(servers: Servers, steps: Iterable[Step]) -> None:
    for step in steps:
        if isinstance(step, Execution):
            servers.execute(step)
        else:
            servers.require(step.command() if isinstance(step, Setting) else step)


def changed_settings(difference: Difference) -> list[Setting]:
    latest = {it.name: it for it in difference.changes if isinstance(it, Setting)}
    return [it for it in latest.values() if it.value != "on"]


def shrunk(servers: Servers, difference: Difference, changes: list[Step], note: str) -> Report | None:
    """Shrinks a difference on servers that have run the changes. Returns None if it does not show there."""
    reducer = Reducer(servers, difference.mismatch, difference.history)
    if not reducer.shorten_history():
        return None
    reducer.shrink()
    note += "".join(f"; right with {it} = off" for it in reducer.cures(changed_settings(difference)))
    return report(replace(difference, mismatch=reducer.mismatch, history=reducer.history), changes, note)


def is_shrinkable(difference: Difference) -> bool:
    """A command has nothing to shrink, and each attempt to shrink a slow statement would wait for the timeout."""
    return bool(difference.history) and difference.mismatch.actual.sqlstate != TIMED_OUT


def reports(differences: list[Difference], urls: tuple[str, str]) -> Iterator[Report]:
    """Yields a report for each of the differences of one round."""
    yield from (report(it, it.changes, "not shrunk") for it in differences if not is_shrinkable(it))
    differences, remaining = [it for it in differences if is_shrinkable(it)], []
    if not differences:
        return
    with Servers(*urls) as servers:
        replay(servers, differences[0].setup)
        for difference in differences:
            settings = changed_settings(difference)
            replay(servers, settings)
            if found := shrunk(servers, difference, list(settings), "needs the initial data only"):
                yield found
            else:
                remaining.append(difference)
            replay(servers, (Setting(it.name, "on") for it in settings if it.name != "timezone"))
    for difference in remaining:
        with Servers(*urls) as servers:
            replay(servers, [*difference.setup, *difference.changes])
            found = shrunk(servers, difference, difference.changes, "needs the earlier writes and DDL")
        yield found or report(difference, difference.changes, "not reproduced by its own executions")


def report(difference: Difference, changes: list[Step], note: str) -> Report:
    history = difference.history
    last = script(list(history) or changes[-1:])
    if history and history[-1].statement.table:
        # Each execution was tried on the same rows.
        runs = iter(history)
        last = [it if it.startswith("PREPARE") else f"BEGIN; {it} {written_rows(next(runs))}; ROLLBACK;" for it in last]
    heading = f"-- seed {difference.seed}: {difference.group} ({note})"
    summary = "\n".join([heading, *script(list(changed_settings(difference))), *last])
    answers = "".join(f"\n-- {it}" for it in difference.mismatch.describe().splitlines())
    whole = script([*SESSION, *difference.setup, *changes]) + (last if history else [])
    return Report(difference.seed, summary + answers, "\n".join(whole) + answers + "\n")
