"""A client that keeps replacing a table by its clone, and drops either side of other clones, while nodes fail.
It also runs the imports of `cargo`.

The table has the rows 1 to n without a gap, so every clone and every restored backup shows whether a shared object was lost.
"""

import collections
import contextlib
import itertools
import random
import threading
from collections.abc import Callable

import psycopg

from harness import cargo

DATABASE = "lineage"
APPEND = """
    INSERT INTO heir SELECT g, md5(g::text)
    FROM (SELECT count(*)::int AS n FROM heir) c, generate_series(n + 1, n + 20) g
    ON CONFLICT DO NOTHING RETURNING id"""
REPLACE = "LOCK heir; CREATE TABLE next CLONE heir; DROP TABLE heir; ALTER TABLE next RENAME TO heir"


def check(connection: psycopg.Connection, acknowledged: int, table: str = "heir") -> None:
    query = (
        f"SELECT count(*), count(DISTINCT id) FILTER (WHERE note = md5(id::text)), coalesce(max(id), 0) FROM {table}"
    )
    [(rows, intact, last)] = connection.execute(query).fetchall()
    assert rows == intact == last >= acknowledged, (table, rows, intact, last, acknowledged)


class Lineage:
    """`connect` takes the name of a database. `pause` is called between two actions."""

    def __init__(self, connect: Callable[[str], psycopg.Connection], seed: int, pause: Callable[[], object]) -> None:
        self.connect, self.dice, self.pause = connect, random.Random(seed), pause
        self.acknowledged = 0
        self.deliveries, self.delivered = itertools.count(1), 0
        self.counts: collections.Counter[str] = collections.Counter()
        self.wrong: list[str] = []
        self.over = threading.Event()
        self.thread = threading.Thread(target=self.run)

    def start(self) -> None:
        with self.connect("quiver") as connection:
            connection.execute(f"CREATE DATABASE {DATABASE}")
            connection.execute(f"CREATE DATABASE {cargo.DATABASE}")
            connection.execute(f"ALTER DATABASE {cargo.DATABASE} SET quiver.database_memory_limit = '{cargo.QUOTA}'")
        with self.connect(cargo.DATABASE) as connection:
            connection.execute(cargo.TABLE)
            cargo.deliver(connection, 0, self.dice)
        with self.connect(DATABASE) as connection:
            connection.execute("CREATE TABLE heir (id int PRIMARY KEY, note text) WITH (shards = 2)")
        self.thread.start()

    def stop(self) -> None:
        self.over.set()
        if self.thread.is_alive():
            self.thread.join()

    def finish(self) -> None:
        self.stop()
        assert not self.wrong, self.wrong[:5]
        with self.connect(DATABASE) as connection:
            check(connection, self.acknowledged)
        with self.connect(cargo.DATABASE) as connection:
            cargo.check(connection, self.delivered)

    def run(self) -> None:
        actions = [self.append, self.vacuum, self.replace, self.clone_table, self.clone_database, self.roll_back]
        imports = [self.import_rows, self.fail_import]
        actions += imports
        while not self.over.is_set():
            for action in self.dice.sample(actions, len(actions)):
                self.pause()
                try:
                    with self.connect(cargo.DATABASE if action in imports else DATABASE) as connection:
                        action(connection)
                    self.counts[action.__name__] += 1
                except (psycopg.Error, AssertionError) as error:
                    if not isinstance(error, psycopg.OperationalError):
                        self.wrong.append(f"{action.__name__}: {error!r}")

    def append(self, connection: psycopg.Connection) -> None:
        self.acknowledged = max([self.acknowledged, *(row[0] for row in connection.execute(APPEND))])
        connection.execute("UPDATE heir SET note = note WHERE id %% 23 = %s", [self.dice.randrange(23)])

    def vacuum(self, connection: psycopg.Connection) -> None:
        connection.execute("VACUUM FULL heir" if self.dice.random() < 0.3 else "VACUUM heir")

    def replace(self, connection: psycopg.Connection) -> None:
        with connection.transaction():
            connection.execute(REPLACE)
        check(connection, self.acknowledged)

    def clone_table(self, connection: psycopg.Connection) -> None:
        if self.counts["clone_table"]:
            check(connection, 0, "sibling")
        connection.execute("LOCK heir; DROP TABLE IF EXISTS sibling; CREATE TABLE sibling CLONE heir")
        check(connection, self.acknowledged, "sibling")

    def clone_database(self, connection: psycopg.Connection) -> None:
        connection.execute("DROP DATABASE IF EXISTS branch WITH (FORCE)")
        try:
            connection.execute(f"CREATE DATABASE branch TEMPLATE {DATABASE}")
        except psycopg.errors.DuplicateDatabase:
            # An earlier attempt, whose answer was lost, has just committed.
            return
        with self.connect("branch") as branch:
            check(branch, self.acknowledged)

    def import_rows(self, connection: psycopg.Connection) -> None:
        cargo.check(connection, self.delivered)
        cargo.deliver(connection, delivery := next(self.deliveries), self.dice)
        self.delivered = delivery

    def fail_import(self, connection: psycopg.Connection) -> None:
        with contextlib.suppress(psycopg.errors.UniqueViolation):
            cargo.deliver(connection, next(self.deliveries), self.dice, repeats_key=True)
            raise AssertionError("an import took a key twice")

    def roll_back(self, connection: psycopg.Connection) -> None:
        with connection.transaction(force_rollback=True):
            connection.execute(REPLACE)
