"""Searches of one tenant among many, beside pgvector, in one run: policies, partition keys and partitions.

    target/bench/bin/python bench/tenants.py PROGRAM [--rows 1000000 --tenants 10000 --partitions 1000]

The size of a tenant is inversely proportional to its rank. For tenants of all sizes, the program prints the median latency and the
recall of a search under a policy, and compares it with the same search with a WHERE clause, with a table that holds only this
tenant, and with pgvector. pgvector uses iterative index scans, first with its hnsw index alone and then with a B-tree on the tenant
too. Its statements are not prepared, so that it chooses a plan for each tenant. Last, a pruned search of a partitioned table is
compared with a plain table that holds the rows of one partition.
"""

import argparse
import contextlib
import dataclasses
import statistics
import struct
import time
from collections.abc import Callable, Iterator

import datasets
import numpy as np
import psycopg
import wire
from harness import servers

K, TURNS, WARM_UP, COPIED_ROWS = 10, 3, 5, 1_000
# One turn of a slow search ends after this time, even if not all queries have run.
TURN_SECONDS = 2.0
SEARCH = f"SELECT id FROM {{table}} {{where}} ORDER BY embedding <-> %b::vector LIMIT {K}"
POLICY = "CREATE POLICY own_rows ON docs USING (tenant = current_setting('app.tenant')::int)"

Search = Callable[[wire.Vector], list[int]]


@dataclasses.dataclass
class Measured:
    """The median latency of a search in microseconds, and its recall."""

    micros: float
    recall: float


class Data:
    """The rows, the tenant of each, and the queries."""

    def __init__(self, rows: int, dim: int, tenants: int, queries: int) -> None:
        embedded = datasets.Embedded(rows, dim)
        self.dim, self.vectors, self.queries = dim, embedded.base, embedded.queries[:queries]
        weights = 1 / np.arange(1, tenants + 1)
        self.tenant = np.random.default_rng(7).choice(tenants, size=rows, p=weights / weights.sum()) + 1
        ranks = {rank * 10**power for power in range(len(str(tenants))) for rank in [1, 3]}
        self.measured = sorted(rank for rank in ranks if len(self.ids_of(rank)))

    def ids_of(self, tenant: int) -> np.ndarray:
        return np.nonzero(self.tenant == tenant)[0]

    def truth(self, ids: np.ndarray) -> list[set[int]]:
        return [set(ids[near].tolist()) for near in datasets.nearest(self.vectors[ids], self.queries, K)]

    def create(self, connection: psycopg.Connection, table: str, rest: str = "") -> None:
        connection.execute(f"CREATE TABLE {table} (id bigint, tenant int, embedding vector({self.dim})) {rest}")

    def fill(self, connection: psycopg.Connection, table: str, ids: np.ndarray, tenant: np.ndarray) -> None:
        """Copies some rows into a table and indexes them. `tenant` has the tenant of every row."""

        def row(id: int) -> bytes:
            vector = wire.vector_bytes(self.vectors[id])
            return struct.pack(">hiqiii", 3, 8, id, 4, tenant[id], len(vector)) + vector

        with connection.cursor().copy(f"COPY {table} FROM STDIN (FORMAT binary)") as copy:
            copy.write(b"PGCOPY\n\xff\r\n\0" + bytes(8))
            for start in range(0, len(ids), COPIED_ROWS):
                copy.write(b"".join(row(id) for id in ids[start : start + COPIED_ROWS]))
            copy.write(b"\xff\xff")
        connection.execute(f"VACUUM ANALYZE {table}")
        connection.execute(f"CREATE INDEX ON {table} USING hnsw (embedding vector_l2_ops)")
        connection.execute(f"VACUUM ANALYZE {table}")


@contextlib.contextmanager
def session(server: servers.Server, *settings: str) -> Iterator[psycopg.Connection]:
    with contextlib.closing(wire.connect(server.url())) as connection:
        for setting in settings:
            connection.execute(f"SET {setting}")
        yield connection


def search(connection: psycopg.Connection, table: str, tenant: int | None = None, prepare: bool = True) -> Search:
    """A search of a table, with a WHERE clause if a tenant is given."""
    query = SEARCH.format(table=table, where="" if tenant is None else "WHERE tenant = %b::int")
    first = [] if tenant is None else [tenant]
    return lambda vector: [id for (id,) in connection.execute(query, [*first, vector], prepare=prepare).fetchall()]


def measure(data: Data, ids: np.ndarray, searches: list[Search]) -> list[Measured]:
    """Lets searches among the same rows take turns."""
    vectors, truth = [wire.Vector(query) for query in data.queries], data.truth(ids)
    seconds: list[list[float]] = [[] for _ in searches]
    recalls: list[list[float]] = [[] for _ in searches]
    for _ in range(TURNS):
        for run, own_seconds, own_recalls in zip(searches, seconds, recalls, strict=True):
            for vector in vectors[:WARM_UP]:
                run(vector)
            deadline = time.perf_counter() + TURN_SECONDS
            for vector, nearest in zip(vectors, truth, strict=True):
                begun = time.perf_counter()
                found = run(vector)
                own_seconds.append(time.perf_counter() - begun)
                own_recalls.append(len(nearest.intersection(found)) / len(nearest))
                if begun > deadline:
                    break
    return [Measured(statistics.median(s) * 1e6, statistics.mean(r)) for s, r in zip(seconds, recalls, strict=True)]


def load_tenants(data: Data, server: servers.Server, name: str, options: str = "") -> None:
    with session(server, "maintenance_work_mem = '2GB'") as connection:
        begun = time.perf_counter()
        data.create(connection, "docs", options)
        data.fill(connection, "docs", np.arange(len(data.vectors)), data.tenant)
        seconds = time.perf_counter() - begun
        [(size,)] = connection.execute("SELECT pg_total_relation_size('docs')").fetchall()
        print(f"{name}: loaded and indexed in {seconds:,.1f} s, {size / 1e6:,.0f} MB", flush=True)
        connection.execute("CREATE ROLE application; GRANT SELECT ON docs TO application")
        connection.execute(f"ALTER TABLE docs ENABLE ROW LEVEL SECURITY; {POLICY}")


def compare_in_quiver(data: Data, quiver: servers.Server, effort: str) -> None:
    print("\nQuiver: a search under a policy, with a WHERE clause, and in a table of one tenant")
    print(
        "tenant     rows  policy µs  recall  WHERE µs  recall  alone µs  recall  policy/WHERE  WHERE/alone  policy/alone"
    )
    with session(quiver, effort) as owner, session(quiver, effort, "ROLE application") as application:
        for tenant in data.measured:
            ids = data.ids_of(tenant)
            data.create(owner, "alone")
            data.fill(owner, "alone", ids, data.tenant)
            application.execute(f"SET app.tenant = {tenant}")
            searches = [search(application, "docs"), search(owner, "docs", tenant), search(owner, "alone")]
            policy, where, alone = all_three = measure(data, ids, searches)
            figures = "".join(f"{it.micros:10,.0f} {it.recall:7.3f}" for it in all_three)
            ratios = [policy.micros / where.micros, where.micros / alone.micros, policy.micros / alone.micros]
            print(f"{tenant:6} {len(ids):8,} {figures}" + "".join(f"{it:13.2f}" for it in ratios), flush=True)
            owner.execute("DROP TABLE alone")


def compare_with_pgvector(data: Data, quiver: servers.Server, pgvector: servers.Server, effort: str, how: str) -> None:
    print(f"\nA search under a policy, beside pgvector {how}")
    print("tenant     rows  Quiver µs  recall  pgvector µs  recall  times as fast")
    settings = [effort, "ROLE application"]
    iterative = "hnsw.iterative_scan = strict_order"
    with session(quiver, *settings) as ours, session(pgvector, iterative, *settings) as theirs:
        ratios = []
        for tenant in data.measured:
            ids = data.ids_of(tenant)
            for connection in [ours, theirs]:
                connection.execute(f"SET app.tenant = {tenant}")
            # PostgreSQL chooses its plan by the tenant's size, which a cached plan would hide from it.
            own, other = measure(data, ids, [search(ours, "docs"), search(theirs, "docs", prepare=False)])
            ratios.append(other.micros / own.micros)
            figures = f"{own.micros:10,.0f} {own.recall:7.3f} {other.micros:12,.0f} {other.recall:7.3f}"
            print(f"{tenant:6} {len(ids):8,} {figures} {ratios[-1]:14.1f}", flush=True)
        print(f"geometric mean: {statistics.geometric_mean(ratios):.1f} times as fast", flush=True)


def compare_partitions(data: Data, quiver: servers.Server, effort: str, partitions: int) -> None:
    print(f"\nQuiver: a pruned search of {partitions:,} partitions, and of a plain table with the rows of one")
    tenant, chosen = np.arange(len(data.vectors)) % partitions, partitions // 2
    ids = np.nonzero(tenant == chosen)[0]
    with session(quiver, effort) as connection:
        data.create(connection, "parted", "PARTITION BY LIST (tenant)")
        for value in range(partitions):
            connection.execute(f"CREATE TABLE parted_{value} PARTITION OF parted FOR VALUES IN ({value})")
        data.fill(connection, "parted", np.argsort(tenant, kind="stable"), tenant)
        data.create(connection, "plain")
        data.fill(connection, "plain", ids, tenant)
        for name, cached in [("with a cached plan", True), ("planned each time", False)]:
            connection.execute(f"SET quiver.enable_plan_cache = {cached}")
            searches = [search(connection, table, chosen, prepare=cached) for table in ["parted", "plain"]]
            parted, plain = measure(data, ids, searches)
            figures = f"{parted.micros:8,.0f} µs, recall {parted.recall:.3f}; plain {plain.micros:8,.0f} µs"
            print(f"{name:20} {figures}; ratio {parted.micros / plain.micros:.2f}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", help="a quiver binary")
    parser.add_argument("--rows", type=int, default=1_000_000)
    parser.add_argument("--dim", type=int, default=128)
    parser.add_argument("--tenants", type=int, default=10_000)
    parser.add_argument("--partitions", type=int, default=1_000)
    parser.add_argument("--queries", type=int, default=200, help=f"at most {datasets.QUERIES}")
    parser.add_argument("--ef", type=int, default=100, help="hnsw.ef_search on both servers")
    arguments = parser.parse_args()
    data = Data(arguments.rows, arguments.dim, arguments.tenants, arguments.queries)
    effort = f"hnsw.ef_search = {arguments.ef}"
    print(f"{arguments.rows:,} vectors of {arguments.dim} dimensions, {arguments.tenants:,} tenants, {effort}")
    with servers.quiver(arguments.program) as quiver:
        load_tenants(data, quiver, "Quiver", "WITH (partition_key = tenant)")
        compare_in_quiver(data, quiver, effort)
        with servers.pgvector(shared_buffers="2GB", max_wal_size="8GB") as pgvector:
            print()
            load_tenants(data, pgvector, "pgvector")
            compare_with_pgvector(data, quiver, pgvector, effort, "with its hnsw index")
            with session(pgvector) as connection:
                connection.execute("CREATE INDEX ON docs (tenant); ANALYZE docs")
            compare_with_pgvector(data, quiver, pgvector, effort, "with a B-tree on the tenant too")
        compare_partitions(data, quiver, effort, arguments.partitions)


if __name__ == "__main__":
    main()
