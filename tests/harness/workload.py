"""Clients that write and read while nodes fail, and what they were told.

Three kinds of work are done at the level strong: registers (reads, writes and compare-and-set, for the checker of `history`), rows that are
only added, and transfers between accounts whose sum never changes. Each of these clients stays with one node: clients that may choose gather at
the leader after a fail-over, and all wait together once that one is frozen. The clients of `ledger` run beside them and use all levels.
Those of `tenancy` change partitions and privileges, and write rows that expire.
"""

import contextlib
import itertools
import logging
import random
import threading
import time
from collections.abc import Callable, Iterator

import psycopg

from harness import nodes, waiting
from harness.history import Event, violations
from harness.ledger import Ledger
from harness.tenancy import Tenancy

# Transfers inherit this long value instead of logging it.
NOTE = "repeat(md5(id::text), 20)"
ACCOUNTS, BALANCE = 8, 1_000
# A register is left alone after so many requests: a long history takes long to check.
REQUESTS_OF_KEY = 40
TIMEOUT_SECONDS = 10
# Reads that ask nobody would otherwise take all processors, most of all while there is no leader.
LEDGER_PAUSE_MIN = 0.02
# Each change of the catalog makes the other clients check their cached plans.
TENANCY_PAUSE_MIN = 0.1
# Sessions that end in a transaction are what this is about.
logging.getLogger("psycopg").setLevel(logging.ERROR)


@contextlib.contextmanager
def writing(cluster: nodes.Cluster, table: str) -> Iterator[None]:
    """Meanwhile somebody adds rows to a new table. In the end all that were acknowledged have to be there."""
    with cluster.connect() as connection:
        connection.execute(f"CREATE TABLE {table} (id int PRIMARY KEY)")
    written, over = [], threading.Event()

    def write() -> None:
        connection = None
        for value in itertools.count(1):
            if over.is_set():
                return
            try:
                connection = connection or cluster.connect()
                connection.execute(f"INSERT INTO {table} VALUES (%s)", [value])
                written.append(value)
            except psycopg.Error:
                connection = None

    writer = threading.Thread(target=write)
    writer.start()
    try:
        waiting.until("the first rows", lambda: len(written) > 20)
        before = len(written)
        yield
        waiting.until("a hundred more rows", lambda: len(written) > before + 100)
    finally:
        over.set()
        writer.join()
    with cluster.connect() as connection:
        found = {row[0] for row in connection.execute(f"SELECT id FROM {table}")}
    assert set(written) <= found


def read_after_seldom_writes(writer: psycopg.Connection, readers: list[psycopg.Connection], rounds: int) -> None:
    """Writes seldom enough for followers to get read leases, and checks that each write is read at once."""
    writer.execute("CREATE TABLE IF NOT EXISTS seldom AS SELECT 0::bigint AS n")
    for _ in range(rounds):
        time.sleep(0.05)
        for reader in readers * 3:
            reader.execute("SELECT n FROM seldom", prepare=True)
        written = writer.execute("UPDATE seldom SET n = n + 1 RETURNING n", prepare=True).fetchall()
        read = [reader.execute("SELECT n FROM seldom", prepare=True).fetchall() for reader in reversed(readers)]
        assert read == [written] * len(readers), f"{read} was read after {written} had been acknowledged"


class Workload:
    """Clients over a cluster, each of which waits `pause` seconds between its requests."""

    def __init__(self, cluster: nodes.Cluster, seed: int, clients: int = 2, pause: float = 0) -> None:
        self.cluster, self.seed, self.pause = cluster, seed, pause
        # Its requests are not among `successes`, which time fail-overs: some levels are served without a leader.
        self.ledger = Ledger(self.connect, sorted(cluster.nodes), seed, max(pause / 2, LEDGER_PAUSE_MIN))
        self.tenancy = Tenancy(
            self.connect, sorted(cluster.nodes), seed, max(pause, TENANCY_PAUSE_MIN), self.ledger.is_awake
        )
        self.events: list[Event] = []
        self.added: list[int] = []
        self.successes: list[float] = []
        self.unexpected: list[str] = []
        self.over = threading.Event()
        self._numbers, self._requests, self._lock = itertools.count(1), itertools.count(), threading.Lock()
        kinds = [self.register, self.register, self.add, self.transfer]
        self.threads = [
            threading.Thread(target=self._client, args=(kind, number)) for number, kind in enumerate(kinds * clients)
        ]

    def connect(self, *numbers: int, settings: str = "") -> psycopg.Connection:
        options = f"-c statement_timeout={TIMEOUT_SECONDS}s {settings}"
        return psycopg.connect(
            self.cluster.conninfo(*numbers),
            autocommit=True,
            options=options,
            connect_timeout=nodes.FAILOVER_SECONDS,
            tcp_user_timeout=TIMEOUT_SECONDS * 1000,
        )

    def start(self) -> None:
        with self.connect() as connection:
            connection.execute("CREATE TABLE registers (key int PRIMARY KEY, value int)")
            connection.execute("CREATE TABLE added (id int PRIMARY KEY, v vector(3))")
            connection.execute("CREATE TABLE accounts (id int PRIMARY KEY, balance int NOT NULL, note text)")
            connection.execute("INSERT INTO accounts SELECT g, %s FROM generate_series(1, %s) g", [BALANCE, ACCOUNTS])
            connection.execute(f"UPDATE accounts SET note = {NOTE}")
        self.ledger.start()
        for thread in self.threads:
            thread.start()

    def stop(self) -> None:
        self.over.set()
        self.ledger.over.set()
        self.tenancy.over.set()

    def _client(self, work: Callable[[psycopg.Connection, random.Random], None], number: int) -> None:
        dice, connection = random.Random(f"{self.seed} {number}"), None
        node = sorted(self.cluster.nodes)[number % len(self.cluster.nodes)]
        while not self.over.wait(self.pause):
            self.ledger.is_awake.wait()
            try:
                connection = connection or self.connect(node)
                work(connection, dice)
                self.successes.append(time.monotonic())
            except psycopg.errors.SerializationFailure:
                pass
            except psycopg.OperationalError:
                # The session has ended, or is of no use any more.
                if connection:
                    connection.close()
                connection = None
                time.sleep(0.02)
            except psycopg.Error as error:
                # An answer that a client cannot retry on must not come from a fault.
                self.unexpected.append(f"{work.__name__}: {error.sqlstate} {error}")
                time.sleep(0.1)

    def register(self, connection: psycopg.Connection, dice: random.Random) -> None:
        key, kind = next(self._requests) // REQUESTS_OF_KEY, dice.choice(["read", "write", "swap"])
        new, expected = next(self._numbers), None
        if kind == "swap":
            row = connection.execute("SELECT value FROM registers WHERE key = %s", [key]).fetchone()
            if row is None:
                kind = "write"
            else:
                expected = row[0]
        begin = time.monotonic()
        value: object = {"read": None, "write": new, "swap": (expected, new, None)}[kind]
        try:
            if kind == "read":
                row = connection.execute("SELECT value FROM registers WHERE key = %s", [key]).fetchone()
                value = row and row[0]
            elif kind == "write":
                connection.execute(
                    "INSERT INTO registers VALUES (%s, %s) ON CONFLICT (key) DO UPDATE SET value = excluded.value",
                    [key, new],
                )
            else:
                done = connection.execute(
                    "UPDATE registers SET value = %s WHERE key = %s AND value = %s", [new, key, expected]
                )
                value = (expected, new, done.rowcount == 1)
        except psycopg.errors.SerializationFailure:
            # Certainly not done.
            raise
        except psycopg.Error:
            if kind != "read":
                self.events.append(Event(key, kind, value, begin))
            raise
        self.events.append(Event(key, kind, value, begin, time.monotonic()))

    def newest_register(self) -> int:
        return max((event.key for event in self.events[-100:]), default=0)

    def add(self, connection: psycopg.Connection, dice: random.Random) -> None:
        number = next(self._numbers)
        vector = [dice.random() for _ in range(3)]
        connection.execute("INSERT INTO added VALUES (%s, %s::vector)", [number, str(vector)])
        self.added.append(number)

    def transfer(self, connection: psycopg.Connection, dice: random.Random) -> None:
        one, other = dice.sample(range(1, ACCOUNTS + 1), 2)
        amount = dice.randrange(1, 20)
        with connection.transaction():
            connection.execute("UPDATE accounts SET balance = balance - %s WHERE id = %s", [amount, min(one, other)])
            connection.execute("UPDATE accounts SET balance = balance + %s WHERE id = %s", [amount, max(one, other)])
        total = connection.execute(f"SELECT sum(balance) FROM accounts WHERE note = {NOTE}").fetchone()
        if total != (ACCOUNTS * BALANCE,):
            self.unexpected.append(f"half a transfer was seen: {total}")

    def first_success_after(self, moment: float, patience: float = waiting.PATIENCE) -> float:
        """Seconds until somebody was served again."""
        deadline = time.monotonic() + patience
        while time.monotonic() < deadline:
            # A request that was answered just before may be noted a little later.
            later = [success for success in self.successes[-200:] if success > moment + 0.05]
            if later:
                return min(later) - moment
            time.sleep(0.005)
        raise AssertionError(f"nobody was served within {patience} s")

    def finish(self) -> None:
        """Stops the clients and checks all that they were told."""
        self.stop()
        for thread in self.threads:
            thread.join()
        assert not self.unexpected, self.unexpected[:5]
        with self.connect() as connection:
            found = [row[0] for row in connection.execute("SELECT id FROM added ORDER BY id")]
            assert len(found) == len(set(found)), "a row is there twice"
            lost = set(self.added) - set(found)
            assert not lost, f"{len(lost)} acknowledged rows are lost, {sorted(lost)[:5]} among them"
            assert connection.execute("SELECT sum(balance) FROM accounts").fetchone() == (ACCOUNTS * BALANCE,)
        wrong = violations(self.events)
        assert not wrong, (
            f"no order explains what was told of registers {wrong[:5]}: {[it for it in self.events if it.key == wrong[0]]}"
        )
        self.ledger.finish()
        self.tenancy.finish()

    def summary(self) -> str:
        served = f"{len(self.successes):,} requests served, {len(self.added):,} rows added"
        return f"{served}, {len(self.events):,} events of registers\n{self.ledger.summary()}\n{self.tenancy.summary()}"
