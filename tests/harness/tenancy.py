"""Clients that attach and detach partitions, grant and revoke a privilege, and write rows that expire, while nodes fail.

Each change of the catalog is committed together with a row that describes it, so a single statement on any node can tell whether it has
seen half of a transaction. Nodes of earlier releases do not have these features, so the clients start after an upgrade.
"""

import collections
import contextlib
import itertools
import random
import threading
import time
from collections.abc import Callable, Iterator

import psycopg

from harness import waiting

SHELVES, KEYS = 4, 50
# Far beyond any jump of a node's clock.
MONTH_SECONDS = 30 * 86_400
SCHEMA = f"""
    CREATE TABLE stock (shelf int, id int, PRIMARY KEY (shelf, id)) PARTITION BY LIST (shelf);
    {"".join(f"CREATE TABLE shelf_{it} PARTITION OF stock FOR VALUES IN ({it});" for it in range(SHELVES))}
    INSERT INTO stock SELECT g, 0 FROM generate_series(0, {SHELVES - 1}) g;
    CREATE TABLE shelves AS SELECT g AS shelf, true AS is_attached FROM generate_series(0, {SHELVES - 1}) g;
    CREATE ROLE visitor;
    CREATE TABLE permit AS SELECT false AS is_granted;
    REVOKE ALL ON permit FROM PUBLIC;
    CREATE TABLE leases (id int PRIMARY KEY, tenant int, until float8)
        WITH (partition_key = tenant, ttl_expiration_expression = 'to_timestamp(until)')"""
ATTACHED = """
    SELECT (SELECT array_agg(DISTINCT shelf ORDER BY shelf) FROM stock),
           (SELECT array_agg(shelf ORDER BY shelf) FROM shelves WHERE is_attached)"""
LEASE = "INSERT INTO leases VALUES (%s, %s, %s)"


class Tenancy:
    """The clients and what they were told. `connect` takes the numbers of nodes and further settings."""

    def __init__(
        self,
        connect: Callable[..., psycopg.Connection],
        nodes: list[int],
        seed: int,
        pause: float,
        is_awake: threading.Event,
    ) -> None:
        self.connect, self.nodes, self.seed, self.pause, self.is_awake = connect, nodes, seed, pause, is_awake
        self.stocked: set[tuple[int, int]] = set()
        self.lasting: set[int] = set()
        self.unexpected: list[str] = []
        self.counts: collections.Counter[str] = collections.Counter()
        self.numbers = itertools.count(KEYS)
        # Odd while the clock of a node may be wrong.
        self.clock_changes = 0
        self.over = threading.Event()
        kinds = [
            [self.move_shelf, self.add_stock, self.read_stock],
            [self.add_stock, self.read_stock, self.read_permit],
            [self.change_permit, self.read_permit],
            [self.lease_briefly, self.lease_again, self.read_leases],
            [self.lease_briefly, self.read_leases, self.vacuum_leases],
        ]
        self.threads = [threading.Thread(target=self.run, args=it) for it in enumerate(kinds)]

    def start(self) -> None:
        with self.connect() as connection:
            connection.execute(SCHEMA)
        for thread in self.threads:
            thread.start()

    @contextlib.contextmanager
    def wrong_clocks(self) -> Iterator[None]:
        """Rows may stay visible for too long during the block."""
        self.clock_changes += 1
        yield
        self.clock_changes += 1

    def run(self, number: int, actions: list[Callable[..., None]]) -> None:
        dice = random.Random(f"{self.seed} tenancy {number}")
        connections: dict[int, psycopg.Connection] = {}

        def any_node() -> psycopg.Connection:
            node = dice.choice(self.nodes)
            if node not in connections:
                connections[node] = self.connect(node)
            return connections[node]

        while not self.over.wait(self.pause):
            self.is_awake.wait()
            action = dice.choice(actions)
            try:
                action(any_node, dice)
                self.counts[action.__name__] += 1
            except psycopg.Error as error:
                if not isinstance(error, psycopg.OperationalError):
                    self.unexpected.append(f"{action.__name__}: {error.sqlstate} {error}")
                while connections:
                    connections.popitem()[1].close()
                time.sleep(0.02)
        for connection in connections.values():
            connection.close()

    def move_shelf(self, any_node: Callable[[], psycopg.Connection], dice: random.Random) -> None:
        connection, shelf = any_node(), dice.randrange(SHELVES)
        with connection.transaction():
            toggle = "UPDATE shelves SET is_attached = NOT is_attached WHERE shelf = %s RETURNING is_attached"
            [(attaches,)] = connection.execute(toggle, [shelf]).fetchall()
            attach = f"ATTACH PARTITION shelf_{shelf} FOR VALUES IN ({shelf})"
            connection.execute(f"ALTER TABLE stock {attach if attaches else f'DETACH PARTITION shelf_{shelf}'}")

    def add_stock(self, any_node: Callable[[], psycopg.Connection], dice: random.Random) -> None:
        row = (dice.randrange(SHELVES), next(self.numbers))
        # No partition takes the row while its shelf is detached.
        with contextlib.suppress(psycopg.errors.CheckViolation):
            any_node().execute("INSERT INTO stock VALUES (%s, %s)", row, prepare=True)
            self.stocked.add(row)

    def read_stock(self, any_node: Callable[[], psycopg.Connection], _dice: random.Random) -> None:
        [(scanned, attached)] = any_node().execute(ATTACHED, prepare=True).fetchall()
        if scanned != attached:
            self.unexpected.append(f"shelves {scanned} were scanned while {attached} were attached")

    def change_permit(self, any_node: Callable[[], psycopg.Connection], _dice: random.Random) -> None:
        """Only one client calls this, so its change must still hold on any node afterwards."""
        connection = any_node()
        with connection.transaction():
            [(grants,)] = connection.execute("UPDATE permit SET is_granted = NOT is_granted RETURNING *").fetchall()
            connection.execute(
                "GRANT SELECT ON permit TO visitor" if grants else "REVOKE SELECT ON permit FROM visitor"
            )
        if self.may_visit(any_node()) != grants:
            self.unexpected.append(f"an acknowledged {'GRANT' if grants else 'REVOKE'} had no effect")

    def read_permit(self, any_node: Callable[[], psycopg.Connection], _dice: random.Random) -> None:
        self.may_visit(any_node())

    def may_visit(self, connection: psycopg.Connection) -> bool:
        connection.execute("SET ROLE visitor")
        try:
            rows = connection.execute("SELECT is_granted FROM permit", prepare=True).fetchall()
        except psycopg.errors.InsufficientPrivilege:
            rows = None
        connection.execute("RESET ROLE")
        if rows not in (None, [(True,)]):
            self.unexpected.append(f"a role without the privilege has read {rows}")
        return rows is not None

    def lease_briefly(self, any_node: Callable[[], psycopg.Connection], dice: random.Random) -> None:
        """Clients compete with each other, and with the background deletion, for a few keys."""
        rows = [(key, key % 5, time.time() + dice.random()) for key in sorted(dice.sample(range(KEYS), 3))]
        statement = f"{LEASE}, (%s, %s, %s), (%s, %s, %s) ON CONFLICT DO NOTHING"
        any_node().execute(statement, [value for row in rows for value in row], prepare=True)

    def lease_again(self, any_node: Callable[[], psycopg.Connection], _dice: random.Random) -> None:
        """A row that has expired leaves its key to one that lasts."""
        key = next(self.numbers)
        any_node().execute(LEASE, [key, key % 5, time.time() + MONTH_SECONDS])
        any_node().execute("UPDATE leases SET until = %s WHERE id = %s", [time.time() - MONTH_SECONDS, key])
        any_node().execute(LEASE, [key, key % 5, time.time() + MONTH_SECONDS])
        self.lasting.add(key)

    def read_leases(self, any_node: Callable[[], psycopg.Connection], _dice: random.Random) -> None:
        connection, changes, begin = any_node(), self.clock_changes, time.time()
        query = "SELECT count(*), count(DISTINCT id), min(until) FROM leases"
        [(rows, keys, earliest)] = connection.execute(query, prepare=True).fetchall()
        if rows != keys:
            self.unexpected.append(f"{rows} leases have {keys} keys")
        if changes % 2 == 0 and changes == self.clock_changes and rows and earliest < begin - 0.001:
            self.unexpected.append(f"a row was read {begin - earliest:.3f} s after it had expired")

    def vacuum_leases(self, any_node: Callable[[], psycopg.Connection], dice: random.Random) -> None:
        if dice.random() < 0.1:
            any_node().execute("VACUUM leases")

    def finish(self) -> None:
        """Stops the clients, and checks that no row is lost and that all expired rows get deleted."""
        self.over.set()
        for thread in self.threads:
            thread.join()
        assert not self.unexpected, f"{len(self.unexpected)} wrong answers, among them: {self.unexpected[:5]}"
        with self.connect() as connection:
            shelves = " UNION ALL ".join(f"SELECT * FROM shelf_{it}" for it in range(SHELVES))
            assert not self.stocked - set(connection.execute(shelves)), "acknowledged rows of partitions are lost"
            leases = {key for (key,) in connection.execute("SELECT id FROM leases WHERE id >= %s", [KEYS])}
            assert not self.lasting - leases, "rows are lost that have not expired"
            stored = "SELECT n_live_tup FROM pg_stat_user_tables WHERE relname = 'leases'"
            waiting.until("expired rows are deleted", lambda: connection.execute(stored).fetchall() == [(len(leases),)])

    def summary(self) -> str:
        return f"tenancy: {', '.join(f'{count:,} {what}' for what, count in sorted(self.counts.items()))}"
