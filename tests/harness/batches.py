"""Clients of a cluster that has all roles, while its nodes fail: one loads batches through a streaming node, and one reads them on query nodes.

Each transaction adds a batch and deletes the old ones. Every snapshot must therefore have whole batches with their own vectors, and
the newest one that was acknowledged.
"""

import collections
import itertools
import random
import threading
from collections.abc import Callable

import psycopg

DATABASE = "batches"
DIM, ROWS, KEPT = 32, 1_200, 3
SCHEMA = f"""
    CREATE TABLE loaded (id bigint PRIMARY KEY, batch int, note text, v vector({DIM})) WITH (shards = 2);
    CREATE INDEX ON loaded USING hnsw (v vector_l2_ops);
    CREATE INDEX ON loaded USING hnsw ((v::halfvec({DIM})) halfvec_cosine_ops);
    CREATE INDEX ON loaded (lower(note))"""
# The join makes the query nodes shuffle their rows.
SUMMARY = f"""
    SELECT a.batch, count(*), count(*) FILTER (WHERE (a.v::real[])[1] = a.id % {ROWS} AND (a.v::real[])[2] = b.batch)
    FROM loaded a JOIN loaded b ON a.note = b.note GROUP BY 1 ORDER BY 1"""


def vector(batch: int, position: int) -> str:
    return str([position, batch, *((position * factor) % 11 for factor in range(1, DIM - 1))])


def rows(batch: int) -> list[tuple[int, int, str, str]]:
    return [(batch * ROWS + at, batch, f"Row {batch} {at}", vector(batch, at)) for at in range(ROWS)]


def check(connection: psycopg.Connection, acknowledged: int) -> int:
    """Returns the newest batch."""
    found = connection.execute(SUMMARY).fetchall()
    assert found and all(row[1:] == (ROWS, ROWS) for row in found), found
    assert found[-1][0] >= acknowledged, (found, acknowledged)
    return found[-1][0]


class Batches:
    """`streaming` connects to the streaming node and `anywhere` to any node. `pause` is called between two actions."""

    def __init__(
        self,
        streaming: Callable[[str], psycopg.Connection],
        anywhere: Callable[[str], psycopg.Connection],
        seed: int,
        pause: Callable[[], object],
    ) -> None:
        self.streaming, self.anywhere, self.seed, self.pause = streaming, anywhere, seed, pause
        self.numbers, self.acknowledged = itertools.count(1), 0
        self.counts: collections.Counter[str] = collections.Counter()
        self.wrong: list[str] = []
        self.over = threading.Event()
        writes = [self.copy, self.upsert, self.roll_back, self.merge]
        self.threads = [
            threading.Thread(target=self.run, args=(streaming, writes)),
            threading.Thread(target=self.run, args=(anywhere, [self.read])),
        ]

    def start(self) -> None:
        with self.streaming("quiver") as connection:
            connection.execute(f"CREATE DATABASE {DATABASE}")
            for setting in ["spread_searches", "spread_scans"]:
                connection.execute(f"ALTER DATABASE {DATABASE} SET quiver.{setting} = on")
        with self.streaming(DATABASE) as connection:
            connection.execute(SCHEMA)
            self.copy(connection, random.Random(self.seed))
        for thread in self.threads:
            thread.start()

    def stop(self) -> None:
        self.over.set()
        for thread in self.threads:
            if thread.is_alive():
                thread.join()

    def finish(self) -> None:
        self.stop()
        assert not self.wrong, self.wrong[:5]
        with self.anywhere(DATABASE) as connection:
            self.read(connection, random.Random(self.seed))

    def run(self, connect: Callable[[str], psycopg.Connection], actions: list[Callable]) -> None:
        dice = random.Random(f"{self.seed} {actions[0].__name__}")
        while not self.over.is_set():
            action = dice.choice(actions)
            self.pause()
            try:
                with connect(DATABASE) as connection:
                    action(connection, dice)
                self.counts[action.__name__] += 1
            except psycopg.OperationalError:
                self.counts["interrupted"] += 1
            except (psycopg.Error, AssertionError) as error:
                self.wrong.append(f"{action.__name__}: {error!r}")

    def copy(self, connection: psycopg.Connection, _dice: random.Random, is_rolled_back: bool = False) -> None:
        batch = next(self.numbers)
        with connection.transaction(force_rollback=is_rolled_back):
            with connection.cursor().copy("COPY loaded FROM STDIN") as copy:
                copy.write("".join("\t".join(map(str, row)) + "\n" for row in rows(batch)))
            connection.execute("DELETE FROM loaded WHERE batch <= %s", [batch - KEPT])
        if not is_rolled_back:
            self.acknowledged = batch

    def roll_back(self, connection: psycopg.Connection, dice: random.Random) -> None:
        self.copy(connection, dice, is_rolled_back=True)

    def upsert(self, connection: psycopg.Connection, _dice: random.Random) -> None:
        values = ",".join(["(%s, %s, %s, %s)"] * ROWS)
        statement = f"INSERT INTO loaded VALUES {values} ON CONFLICT (id) DO UPDATE SET v = excluded.v"
        connection.execute(statement, [value for row in rows(self.acknowledged) for value in row])

    def merge(self, connection: psycopg.Connection, _dice: random.Random) -> None:
        connection.execute("VACUUM FULL loaded")

    def read(self, connection: psycopg.Connection, dice: random.Random) -> None:
        acknowledged, position = self.acknowledged, dice.randrange(ROWS)
        with connection.transaction():
            connection.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ, READ ONLY")
            batch = check(connection, acknowledged)
            search = "SELECT id FROM loaded WHERE {} ORDER BY v <-> %s LIMIT 5"
            near = vector(batch, position)
            found = connection.execute(search.format("lower(note) = %s"), [f"row {batch} {position}", near]).fetchall()
            assert found == [(batch * ROWS + position,)], (found, batch, position)
            found = connection.execute(search.format("batch = %s"), [batch, near]).fetchall()
            assert len(set(found)) == 5 and all(id // ROWS == batch for (id,) in found), (found, batch)
