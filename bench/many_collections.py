"""What many small collections cost beside ten, on one server and on three nodes, and what one tenant costs another.

    target/clients/bin/python bench/many_collections.py PROGRAM

Each collection is a table with a primary key, an HNSW index and five rows. Prints two Markdown tables.
"""

import argparse
import contextlib
import itertools
import os
import pathlib
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator

import pgbench
import psycopg
from harness import nodes, servers

FEW = 10
TABLES_PER_TRANSACTION = 50
DIMENSIONS = 16
# Background work that a load or a start has left ends within this many seconds.
SETTLE_SECONDS = 10
IDLE_SECONDS = 5
# With --vacuum, a new node has to copy the objects of all tables before it votes.
JOIN_SECONDS = 1_800
SAMPLES = 200
# The noisy tenant's quota is this share of the searches a second that one client gets alone.
QUOTA_SHARE = 0.1
NOISY_CLIENTS = 8
QUIET_CLIENTS = [1, 4]
TENANT_ROWS = 5_000
TENANT_SECONDS, TENANT_TURNS = 2, 3

Figures = dict[str, float]


def vector(seed: int) -> str:
    return "'[" + ",".join(str((seed * 31 + place * place * 17) % 101) for place in range(DIMENSIONS)) + "]'"


def create(name: str) -> str:
    return f"CREATE TABLE {name} (id bigint PRIMARY KEY, note text, embedding vector({DIMENSIONS}))"


def load(connection: psycopg.Connection, tables: int, vacuum: bool) -> None:
    rows = ", ".join(f"({row}, 'a note', {vector(row)})" for row in range(5))
    for first in range(0, tables, TABLES_PER_TRANSACTION):
        names = [f"c{number}" for number in range(first, min(first + TABLES_PER_TRANSACTION, tables))]
        index = "CREATE INDEX ON {} USING hnsw (embedding vector_l2_ops)"
        connection.execute("; ".join(f"{create(name)}; {index.format(name)}" for name in names))
        connection.execute("; ".join(f"INSERT INTO {name} VALUES {rows}" for name in names))
    if vacuum:
        connection.execute("VACUUM")


def pid(node: nodes.Node) -> int:
    assert node.process is not None
    return node.process.pid


def processor_seconds(node: nodes.Node) -> float:
    """The time that the node's process has run, by its CPU clock (see clock_getcpuclockid(3))."""
    return time.clock_gettime(~pid(node) << 3 | 2)


def resident_megabytes(node: nodes.Node) -> float:
    pages = int(pathlib.Path(f"/proc/{pid(node)}/statm").read_text().split()[1])
    return pages * os.sysconf("SC_PAGE_SIZE") / 1e6


def processor_use(watched: dict[str, nodes.Node], state: str, each_tick: Callable[[], object]) -> Figures:
    """Milliseconds of processor time a second, while `each_tick` is called ten times a second."""
    before, begun = {name: processor_seconds(node) for name, node in watched.items()}, time.monotonic()
    while time.monotonic() - begun < IDLE_SECONDS:
        each_tick()
        time.sleep(0.1)
    seconds = time.monotonic() - begun
    return {
        f"{name}: processor, {state} (ms/s)": (processor_seconds(node) - before[name]) * 1e3 / seconds
        for name, node in watched.items()
    }


def median_milliseconds(connection: psycopg.Connection, statements: Iterator[str]) -> float:
    times = []
    for statement in statements:
        begun = time.perf_counter()
        connection.execute(statement, prepare=False)
        times.append(time.perf_counter() - begun)
    return statistics.median(times) * 1e3


def seconds_until_served(cluster: nodes.Cluster, statement: str) -> float:
    begun = time.monotonic()
    while time.monotonic() - begun < nodes.PATIENCE:
        with contextlib.suppress(psycopg.OperationalError), cluster.connect() as connection:
            connection.execute(statement)
            return time.monotonic() - begun
        time.sleep(0.01)
    raise RuntimeError("the cluster does not answer")


class Collections:
    """A cluster with so many tables, of which the last is in use."""

    def __init__(self, cluster: nodes.Cluster, tables: int) -> None:
        self.cluster, self.table = cluster, f"c{tables - 1}"
        self.numbers = itertools.count(100)

    def insert(self) -> str:
        return f"INSERT INTO {self.table} VALUES ({next(self.numbers)}, 'a note', {vector(7)})"

    def background(self, watched: dict[str, nodes.Node]) -> Figures:
        """What the nodes take while they are idle, and while one table is written."""
        time.sleep(SETTLE_SECONDS)
        figures = processor_use(watched, "idle", lambda: None)
        figures |= {f"{name}: resident memory (MB)": resident_megabytes(node) for name, node in watched.items()}
        with self.cluster.connect(self.cluster.leader()) as connection:
            return figures | processor_use(watched, "10 INSERTs a second", lambda: connection.execute(self.insert()))

    def latencies(self, name: str) -> Figures:
        """Statements on the leader. Each read follows a write of its table."""
        reads = {
            "look-up by key": f"SELECT note FROM {self.table} WHERE id = 3",
            "search": f"SELECT id FROM {self.table} ORDER BY embedding <-> {vector(3)} LIMIT 3",
        }
        with self.cluster.connect(self.cluster.leader()) as connection:

            def after_writes(statement: str) -> Iterator[str]:
                for _ in range(SAMPLES):
                    connection.execute(self.insert())
                    yield statement

            kinds = {kind: after_writes(statement) for kind, statement in reads.items()}
            kinds["INSERT"] = (self.insert() for _ in range(SAMPLES))
            # No plan is kept for a text that is new each time.
            planned = "SELECT note AS n{} FROM " + self.table + " WHERE id = 3"
            kinds["look-up that is planned anew"] = (planned.format(number) for number in range(SAMPLES))
            made = [f"made{next(self.numbers)}" for _ in range(SAMPLES // 4)]
            kinds["CREATE TABLE"] = (create(table) for table in made)
            kinds["DROP TABLE"] = (f"DROP TABLE {table}" for table in made)
            return {f"{name}: {kind} (ms)": median_milliseconds(connection, it) for kind, it in kinds.items()}


def measure(program: str, tables: int, vacuum: bool) -> Figures:
    """Loads one server and measures it, then lets two more nodes join it and measures again."""
    with tempfile.TemporaryDirectory() as folder, nodes.cluster(program, folder, count=1) as cluster:
        collections = Collections(cluster, tables)
        with cluster.connect() as connection:
            load(connection, tables, vacuum)
        cluster.terminate(1)
        cluster.start(1)
        figures = {"one server: start (s)": seconds_until_served(cluster, collections.insert())}
        figures |= collections.background({"one server": cluster.nodes[1]})
        figures |= collections.latencies("one server")
        cluster.start(2)
        cluster.start(3)
        voters = "SELECT count(*) FROM quiver.nodes WHERE role IN ('leader', 'voter')"
        cluster.wait_for("three voters", lambda: cluster.execute(voters) == [(3,)], JOIN_SECONDS)
        cluster.wait_whole(3)
        leader = cluster.leader()
        follower = next(number for number in cluster.nodes if number != leader)
        figures |= collections.background({"leader": cluster.nodes[leader], "follower": cluster.nodes[follower]})
        figures |= collections.latencies("leader")
        cluster.kill(leader)
        write = f"{collections.insert()} ON CONFLICT DO NOTHING"
        return figures | {"three nodes: fail-over (s)": seconds_until_served(cluster, write)}


@contextlib.contextmanager
def hammering(server: servers.Server, statement: str) -> Iterator[None]:
    """Clients that send a statement again as soon as it is answered, whether it was refused or not."""
    with contextlib.ExitStack() as running:
        for _ in range(NOISY_CLIENTS):
            quiet = subprocess.DEVNULL
            texts = subprocess.Popen(["yes", statement], stdout=subprocess.PIPE)
            client = subprocess.Popen(["psql", "-X", server.url()], stdin=texts.stdout, stdout=quiet, stderr=quiet)
            for process in [texts, client]:
                running.enter_context(process)
                running.callback(process.kill)
        # A quota lets the statements of one second through at once.
        time.sleep(1)
        yield


def tenants(program: str) -> dict[str, list[float]]:
    """Searches a second of one tenant, by its clients: alone, and beside another tenant that searches as fast as it may."""
    search = f"SELECT id FROM items ORDER BY embedding <-> {vector(3)} LIMIT 10;"
    with servers.quiver(program) as server, psycopg.connect(server.url(), autocommit=True) as admin:
        quiet, noisy = (servers.Server(server.host, server.port, name, database=name) for name in ["quiet", "noisy"])
        for tenant in [quiet, noisy]:
            admin.execute(f"CREATE ROLE {tenant.user} LOGIN")
            admin.execute(f"CREATE DATABASE {tenant.database} OWNER {tenant.user}")
            with psycopg.connect(tenant.url(), autocommit=True) as connection:
                values = ", ".join(["random() * 100"] * DIMENSIONS)
                rows = f"SELECT n, 'a note', ARRAY[{values}]::vector FROM generate_series(1, {TENANT_ROWS}) n"
                connection.execute(f"{create('items')}; INSERT INTO items {rows}")
                connection.execute("CREATE INDEX ON items USING hnsw (embedding vector_l2_ops)")

        def speeds(quota: int | None) -> list[float]:
            admin.execute(f"ALTER ROLE noisy SET quiver.role_max_statements_per_second = {quota or 0}")
            with contextlib.nullcontext() if quota is None else hammering(noisy, search):
                return [pgbench.run(quiet, [search], "prepared", it, TENANT_SECONDS)["qps"] for it in QUIET_CLIENTS]

        quota = round(speeds(None)[0] * QUOTA_SHARE)
        quotas = {"is idle": None, "has no quota": 0, f"may run {quota:,} statements a second": quota}
        turns = [{name: speeds(each) for name, each in quotas.items()} for _ in range(TENANT_TURNS)]
        by_clients = {name: zip(*(turn[name] for turn in turns), strict=True) for name in quotas}
        return {name: [statistics.median(runs) for runs in columns] for name, columns in by_clients.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", help="a quiver binary")
    parser.add_argument("--tables", type=int, default=10_000, help="how many tables are compared with ten")
    parser.add_argument("--vacuum", action="store_true", help="move all rows from memory to segments first")
    parser.add_argument("--only", choices=["collections", "tenants"], help="print one of the two tables")
    arguments = parser.parse_args()
    if arguments.only != "tenants":
        few, many = (measure(arguments.program, tables, arguments.vacuum) for tables in [FEW, arguments.tables])
        print(f"| | {FEW} tables | {arguments.tables:,} tables | ratio |\n|---|---|---|---|")
        for name in few:
            print(f"| {name} | {few[name]:.2f} | {many[name]:.2f} | {many[name] / few[name]:.1f} |", flush=True)
    if arguments.only != "collections":
        speeds = tenants(arguments.program)
        heads = " | ".join(f"searches a second, {clients} at once" for clients in QUIET_CLIENTS)
        print(f"\n| the other tenant, with {NOISY_CLIENTS} clients | {heads} |\n|---|{'---|' * len(QUIET_CLIENTS)}")
        for name, row in speeds.items():
            cells = (f"{speed:,.0f} ({speed / alone:.2f})" for speed, alone in zip(row, speeds["is idle"], strict=True))
            print(f"| {name} | {' | '.join(cells)} |")


if __name__ == "__main__":
    main()
