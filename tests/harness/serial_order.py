"""Clients whose transactions read some keys and write others, and a checker that looks for a serial order of those that committed.

A key holds the numbers of the transactions that have written to it. Even keys are rows that are updated, and odd keys are sets of
inserted rows, which test phantoms. A reader comes after the writers that it has seen and before the others, so a cycle is an anomaly.
"""

import collections
import graphlib
import itertools
import random
import threading
import time
from collections.abc import Callable

import psycopg

SCHEMA = """
    CREATE TABLE serial_lists (key int PRIMARY KEY, writers int[]);
    CREATE TABLE serial_marks (key int, writer int);
    CREATE INDEX ON serial_marks (key)"""
READS = ["SELECT unnest(writers) FROM serial_lists WHERE key = %s", "SELECT writer FROM serial_marks WHERE key = %s"]
WRITES = [
    """INSERT INTO serial_lists AS old VALUES (%s, ARRAY[%s::int])
       ON CONFLICT (key) DO UPDATE SET writers = old.writers || excluded.writers""",
    "INSERT INTO serial_marks VALUES (%s, %s)",
]
EVERYTHING = "SELECT key, unnest(writers) FROM serial_lists UNION ALL SELECT key, writer FROM serial_marks"
CLIENTS, LIVE_KEYS, TRANSACTIONS_PER_KEY = 3, 4, 10

Keys = dict[int, set[int]]


def anomaly(reads: dict[int, Keys], final: Keys) -> str | None:
    """Describes why the committed transactions, which have made these reads, have no serial order."""
    order: graphlib.TopologicalSorter[int] = graphlib.TopologicalSorter()
    for reader, keys in reads.items():
        for key, seen in keys.items():
            if not seen <= final[key]:
                return f"{reader} has read writes that were not committed: {seen - final[key]}"
            order.add(reader, *seen)
            for writer in final[key] - seen - {reader}:
                order.add(writer, reader)
    try:
        order.prepare()
    except graphlib.CycleError as error:
        return f"cycle {error.args[1]}"
    return None


class SerialOrder:
    """The clients and what they were told."""

    def __init__(
        self, connect: Callable[[], psycopg.Connection], level: str, pause: Callable[[], object], seed: int
    ) -> None:
        self.connect, self.level, self.pause, self.seed = connect, level, pause, seed
        self.reads: dict[int, Keys] = {}
        # The acknowledged transactions, each with whether it has written.
        self.acknowledged: dict[int, bool] = {}
        self.refused: set[int] = set()
        self.unexpected: list[str] = []
        self.numbers, self.over = itertools.count(), threading.Event()
        self.threads = [threading.Thread(target=self.run) for _ in range(CLIENTS)]

    def start(self) -> None:
        with self.connect() as connection:
            connection.execute(SCHEMA)
        for thread in self.threads:
            thread.start()

    def run(self) -> None:
        while not self.over.is_set():
            try:
                with self.connect() as connection:
                    while not self.over.is_set():
                        self.pause()
                        self.transact(connection, next(self.numbers))
            except psycopg.OperationalError:
                time.sleep(0.05)
            except psycopg.Error as error:
                self.unexpected.append(f"{error.sqlstate} {error}")

    def transact(self, connection: psycopg.Connection, number: int) -> None:
        dice, first = random.Random((self.seed - 1) * 1_000_000 + number), number // TRANSACTIONS_PER_KEY
        *read, written = dice.sample(range(first, first + LIVE_KEYS), 3)
        writes = dice.random() < 0.75
        try:
            connection.execute(f"BEGIN ISOLATION LEVEL {self.level}")
            self.reads[number] = {key: {it for (it,) in connection.execute(READS[key % 2], [key])} for key in read}
            if writes:
                connection.execute(WRITES[written % 2], [written, number])
            connection.execute("COMMIT")
            self.acknowledged[number] = writes
        except psycopg.errors.SerializationFailure:
            self.refused.add(number)
            connection.execute("ROLLBACK")

    def stop(self) -> None:
        self.over.set()
        for thread in filter(threading.Thread.is_alive, self.threads):
            thread.join()

    def finish(self) -> str | None:
        """Returns an anomaly, if the history has one."""
        self.stop()
        final: Keys = collections.defaultdict(set)
        with self.connect() as connection:
            for key, writer in connection.execute(EVERYTHING):
                final[key].add(writer)
        writers = set().union(*final.values())
        print(f"{self.level}: {len(self.acknowledged)} transactions committed, {len(self.refused)} refused")
        assert not self.unexpected, self.unexpected[:5]
        assert writers >= {number for number, writes in self.acknowledged.items() if writes}, "a commit was lost"
        assert not writers & self.refused, "a refused transaction has committed"
        return anomaly({number: self.reads[number] for number in writers | set(self.acknowledged)}, final)
