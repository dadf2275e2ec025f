"""Clients that use all four consistency levels on all nodes, and record what they commit and read for the checker in `history`.

They share a ledger. Each transaction raises the step in the table `head` by one and writes it to one of the rows of `pages`, so a read says
which prefix of all transactions it has seen. Some transactions also truncate, rewrite or replace `pages`; those put their step into the
definition of the view `shape`, so a read also says which version of the catalog it has seen. VACUUM merges segments in between.
"""

import collections
import dataclasses
import itertools
import random
import threading
import time
from collections.abc import Callable

import psycopg

from harness.history import LEVELS, PAGES, Commit, Read, ledger_violations, pages_at, stale_reads

# The first is shorter than the interval at which a node renews its cut unasked.
BOUNDS_MS = [100, 700, 3_000]
CREATE_PAGES = "CREATE TABLE pages (page int PRIMARY KEY, step int NOT NULL, extra int)"
READ = """
    SELECT step, writer, shape, (SELECT step FROM shape), (SELECT array_agg(step ORDER BY step) FROM pages), pg_is_in_recovery()
    FROM head"""


def fill_pages(connection: psycopg.Connection, step: int) -> None:
    rows = ", ".join(f"({it % PAGES}, {it}, 0)" for it in pages_at(step))
    connection.execute(f"INSERT INTO pages VALUES {rows}")


class Ledger:
    """The clients and their history. `connect` takes a node's number and further settings."""

    def __init__(self, connect: Callable[..., psycopg.Connection], nodes: list[int], seed: int, pause: float) -> None:
        self.connect, self.nodes, self.pause = connect, nodes, pause
        self.commits: list[Commit] = []
        self.reads: list[Read] = []
        self.unexpected: list[str] = []
        self.counts: collections.Counter[str] = collections.Counter()
        self.numbers = itertools.count(1)
        self.over = threading.Event()
        # Cleared while no client is to send anything.
        self.is_awake = threading.Event()
        self.is_awake.set()
        # Until this is set, clients use neither levels nor tokens: a node of an earlier release does not know them.
        self.has_levels = threading.Event()
        # One client stays at each level, and two change theirs.
        choices = [*([level] for level in LEVELS), LEVELS, LEVELS]
        clients = [Client(self, levels, random.Random(f"{seed} ledger {at}")) for at, levels in enumerate(choices)]
        self.threads = [threading.Thread(target=client.run) for client in clients]

    def start(self) -> None:
        begin = time.monotonic()
        with self.connect(self.nodes[0]) as connection, connection.transaction():
            connection.execute("CREATE TABLE head (step int NOT NULL, writer int NOT NULL, shape int NOT NULL)")
            connection.execute("INSERT INTO head VALUES (0, 0, 0)")
            connection.execute("CREATE VIEW shape AS SELECT 0 AS step")
            connection.execute(CREATE_PAGES)
            fill_pages(connection, 0)
        self.commits.append(Commit(session=0, node=self.nodes[0], step=0, writer=0, begin=begin, end=time.monotonic()))
        # An eventual read may be older than the ledger until its node has been asked for something newer.
        for node in self.nodes:
            with self.connect(node) as connection:
                connection.execute(READ)
        for thread in self.threads:
            thread.start()

    def finish(self) -> None:
        """Stops the clients and checks their history, which ends with a strong read on each node."""
        self.over.set()
        for thread in self.threads:
            thread.join()
        for node in self.nodes:
            with self.connect(node) as connection:
                self.read(connection, next(self.numbers), node, "strong", 0)
        wrong = ledger_violations(self.commits, self.reads)
        wrong += self.unexpected
        assert not wrong, f"{len(wrong)} wrong answers, among them:\n" + "\n".join(wrong[:20])
        assert {read.level for read in self.reads if read.is_on_follower} == set(LEVELS), "a level was not tested"

    def read(self, connection: psycopg.Connection, session: int, node: int, level: str, bound: float) -> None:
        begin = time.monotonic()
        rows = connection.execute(READ).fetchall()
        end = time.monotonic()
        if len(rows) != 1:
            self.unexpected.append(f"a {level} read on node {node} found these rows in head: {rows}")
            return
        step, writer, shape, view, pages, follows = rows[0]
        seen = {"step": step, "writer": writer, "shapes": (shape, view), "pages": tuple(pages or ())}
        self.reads.append(Read(session, node, level, begin, end, bound=bound, is_on_follower=follows, **seen))

    def summary(self) -> str:
        stale = collections.Counter(read.level for read in stale_reads(self.commits, self.reads))
        lines = [f"ledger: {', '.join(f'{count:,} {what}' for what, count in sorted(self.counts.items()))}"]
        for level in LEVELS:
            follows = [read.is_on_follower for read in self.reads if read.level == level]
            lines.append(
                f"  {level:9} {len(follows):7,} reads, {sum(follows):7,} on followers, {stale[level]:7,} stale"
            )
        return "\n".join(lines)


class Client:
    """One session that moves from node to node with its token. A lost connection ends the session, and another one begins."""

    def __init__(self, ledger: Ledger, levels: list[str], dice: random.Random) -> None:
        self.ledger, self.levels, self.dice = ledger, levels, dice
        self.connections: dict[int, psycopg.Connection] = {}
        self.begin_session()

    def begin_session(self) -> None:
        self.session, self.node = next(self.ledger.numbers), self.dice.choice(self.ledger.nodes)
        # The level and the bound that the connection in use is known to have.
        self.setting: tuple[str, int] | None = None

    @property
    def connection(self) -> psycopg.Connection:
        if self.node not in self.connections:
            self.connections[self.node] = self.ledger.connect(self.node)
        return self.connections[self.node]

    def run(self) -> None:
        work = [self.read, self.write, self.move, self.change_level, self.vacuum]
        while not self.ledger.over.wait(self.ledger.pause):
            self.ledger.is_awake.wait()
            action = self.dice.choices(work, weights=[70, 10, 8, 10, 2])[0]
            try:
                action()
                # A read is most likely to be too old immediately after any of the other actions.
                if action != self.read:
                    self.read()
            except psycopg.Error as error:
                if not isinstance(error, psycopg.OperationalError):
                    self.ledger.unexpected.append(f"{action.__name__} on node {self.node}: {error.sqlstate} {error}")
                if lost := self.connections.pop(self.node, None):
                    lost.close()
                self.begin_session()
                time.sleep(0.02)
        for connection in self.connections.values():
            connection.close()

    def change_level(self) -> None:
        if self.ledger.has_levels.is_set():
            level, bound = self.dice.choice(self.levels), self.dice.choice(BOUNDS_MS)
            self.connection.execute(f"SET quiver.consistency = '{level}'; SET quiver.max_staleness = {bound}")
            self.setting = (level, bound)

    def read(self) -> None:
        if not self.setting:
            self.change_level()
        level, bound = self.setting or ("strong", 0)
        self.ledger.read(self.connection, self.session, self.node, level, bound / 1000)

    def move(self) -> None:
        """Presents the session's token on another node, on a new connection or on one that has been idle."""
        if not self.ledger.has_levels.is_set():
            return
        [(token,)] = self.connection.execute("SHOW quiver.session_token").fetchall()
        self.node, self.setting = self.dice.choice([it for it in self.ledger.nodes if it != self.node]), None
        if self.dice.random() < 0.25:
            if idle := self.connections.pop(self.node, None):
                idle.close()
            settings = f"-c quiver.session_token={token} -c quiver.consistency={self.dice.choice(self.levels)}"
            self.connections[self.node] = self.ledger.connect(self.node, settings=settings)
            self.ledger.counts["tokens on new connections"] += 1
        else:
            self.connection.execute(f"SET quiver.session_token = '{token}'")
            self.ledger.counts["tokens on open connections"] += 1

    def vacuum(self) -> None:
        try:
            self.connection.execute(f"VACUUM {self.dice.choice(['', 'FULL'])} {self.dice.choice(['head', 'pages'])}")
            self.ledger.counts["vacuums"] += 1
        except psycopg.errors.UndefinedTable:
            # VACUUM takes no lock, so another client can replace `pages` under it.
            pass

    def write(self) -> None:
        connection, writer, begin = self.connection, next(self.ledger.numbers), time.monotonic()
        kind = self.dice.choices(["updates", "truncations", "rewrites", "drops"], weights=[85, 5, 5, 5])[0]
        shape = "shape" if kind == "updates" else "step + 1"
        connection.execute("BEGIN")
        raised = f"UPDATE head SET step = step + 1, writer = %s, shape = {shape} RETURNING step"
        [(step,)] = connection.execute(raised, [writer]).fetchall()
        self.change_pages(kind, step)
        if self.dice.random() < 0.05:
            connection.execute("ROLLBACK")
            self.ledger.counts["rollbacks"] += 1
            return
        commit = Commit(self.session, self.node, step, writer, begin)
        try:
            connection.execute("COMMIT")
        except psycopg.Error as error:
            if not isinstance(error, psycopg.errors.SerializationFailure):
                self.ledger.commits.append(commit)
            raise
        self.ledger.commits.append(dataclasses.replace(commit, end=time.monotonic()))
        self.ledger.counts[kind] += 1

    def change_pages(self, kind: str, step: int) -> None:
        connection = self.connection
        if kind == "truncations":
            connection.execute("TRUNCATE pages")
            fill_pages(connection, step)
        elif kind == "drops":
            connection.execute(f"DROP TABLE pages; {CREATE_PAGES}")
            fill_pages(connection, step)
        else:
            if kind == "rewrites":
                connection.execute("ALTER TABLE pages ALTER COLUMN extra TYPE bigint USING extra + 1")
            connection.execute("UPDATE pages SET step = %s WHERE page = %s", [step, step % PAGES])
        if kind != "updates":
            connection.execute(f"CREATE OR REPLACE VIEW shape AS SELECT {step} AS step")
