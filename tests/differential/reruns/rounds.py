"""The steps of a round: a schema with data, and interleaved executions of random statements.

The steps depend on the round's seed alone, and not on any answer.
"""

import itertools
import random
from collections.abc import Iterator
from dataclasses import dataclass

from . import values
from .schema import ITEMS, Schema
from .syntax import Command, Execution, Setting, Statement, Step, Values
from .values import Draw
from .writes import Writes

EXECUTIONS = 2500
# Several tasks scan a table of this size. Its rounds are rare and short, because every scan is slow.
LARGE_ROWS = 36_000
LARGE_EVERY = 40
LARGE_EXECUTIONS = 300
# How many statements take turns.
ACTIVE = 8
SWITCHES = ("quiver.enable_plan_cache", "quiver.enable_inline_execution", "quiver.enable_optional_rules")
PLANNER_SETTINGS = (*SWITCHES, "enable_hashjoin", "enable_indexscan")
ZONES = ("UTC", "Asia/Tokyo", "America/New_York")


@dataclass
class Active:
    """A statement that has executions left."""

    statement: Statement
    protocol: str
    remaining: int
    last: Values | None = None


class Round:
    """A round. Each statement is executed about `repeats` times."""

    def __init__(self, seed: int, repeats: int):
        self.seed = seed
        self.repeats = repeats
        self.random = random.Random(seed)
        is_large = seed % LARGE_EVERY == LARGE_EVERY - 1
        self.executions = LARGE_EXECUTIONS if is_large else EXECUTIONS
        self.schema = Schema(self.random, LARGE_ROWS if is_large else ITEMS.rows)
        self.setup = self.schema.setup()
        self.revisions = itertools.count(1)
        self.active: list[Active] = []

    def steps(self) -> Iterator[Step]:
        """Yields steps without end."""
        yield Setting("timezone", self.random.choice(ZONES))
        while True:
            luck = self.random.random()
            if luck < 0.05:
                yield from self.schema.change(in_transaction=False)
            elif luck < 0.055:
                yield Setting("timezone", self.random.choice(ZONES))
            elif luck < 0.1:
                names = self.random.sample(PLANNER_SETTINGS, self.random.choice((1, 1, 2, 3)))
                yield from (Setting(it, "off") for it in names)
                for _ in range(3):
                    yield from self.burst()
                yield from (Setting(it, "on") for it in names)
            elif luck < 0.25:
                yield from self.transaction()
            else:
                yield from self.burst()

    def transaction(self) -> Iterator[Step]:
        yield Command(self.random.choice(("BEGIN", "BEGIN", "BEGIN ISOLATION LEVEL REPEATABLE READ")))
        for turn in range(self.random.randint(2, 5)):
            if self.random.random() < 0.15:
                yield Command("SAVEPOINT s")
                yield from self.burst(prefers_write=True)
                yield from [Command("ROLLBACK TO s")] * self.random.randrange(2)
            if self.random.random() < 0.04:
                yield from self.schema.change(in_transaction=True)
            yield from self.burst(prefers_write=turn == 0)
        yield Command(self.random.choice(("COMMIT", "ROLLBACK")))

    def burst(self, prefers_write: bool = False) -> Iterator[Execution]:
        """Yields a few executions of one statement by one protocol."""
        while len(self.active) < ACTIVE:
            grammar = Writes(self.random, self.schema)
            statement = grammar.write() if self.random.random() < 0.22 else grammar.statement()
            protocol = self.random.choice(("declared", "declared", "inferred", "unnamed"))
            self.active.append(Active(statement, protocol, self.repeats))
        writes = [it for it in self.active if it.statement.table] if prefers_write else []
        chosen = self.random.choice(writes or self.active)
        # The first two bursts use both forms. Later ones prefer the prepared form, which is much cheaper to run.
        is_text = chosen.last is None or chosen.remaining < self.repeats - 5 and self.random.random() < 0.2
        count = self.random.randint(3, 5) if is_text else self.random.randint(4, 9)
        for _ in range(count):
            chosen.last = self.draw(chosen.statement, chosen.last)
            yield Execution(chosen.statement, "text" if is_text else chosen.protocol, chosen.last)
        chosen.remaining -= count
        if chosen.remaining <= 0:
            self.active.remove(chosen)

    def draw(self, statement: Statement, last: Values | None) -> Values:
        draw = Draw(self.random, statement.centre if self.random.random() < 0.35 else self.random.random())
        # Some executions repeat most or all of the last one's values, which caches of results and filters then meet.
        kept = self.random.choice((0, 0, 0, 0, 0, 0, 0.7, 1)) if last else 0
        revision = str(next(self.revisions))
        drawn: Values = {}
        for parameter in statement.parameters:
            if parameter.domain is values.REVISION:
                drawn[parameter] = revision
            # The bounds of a range change together, so that it stays narrow.
            elif last and kept and (kept == 1 if parameter.span else draw.random() < kept):
                drawn[parameter] = last[parameter]
            else:
                drawn[parameter] = parameter.draw(draw)
        return drawn
