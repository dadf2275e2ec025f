"""Measures searches that cover all partitions or shards of a table, for several builds in turns.

    target/bench/bin/python bench/partitioned_searches.py BINARY… [--pgvector] [--parts 32] [--set uniform]

The rows are divided by a hash of their id, which spreads the neighbours of a query over all parts, or by ranges of their id,
which keeps WordNet's topics together. Each line gives the median latency, the server's CPU time for a search, and the recall.
"""

import argparse
import contextlib
import statistics
import time
from dataclasses import dataclass, field

import datasets
import numpy as np
import psutil
import psycopg
import recall_sets
import wire
from harness import recall, servers

TURNS, QUERIES = 3, 200
FILTERS = {"no filter": 1, "id % 2 = 0": 2, "id % 10 = 0": 10}
LAYOUTS = ["plain", "shards", "hash", "range"]


@dataclass
class Measured:
    seconds: list[float] = field(default_factory=list)
    cpu_seconds: float = 0
    found: int = 0

    def __str__(self) -> str:
        count = len(self.seconds)
        latency, cpu = statistics.median(self.seconds) * 1e6, self.cpu_seconds / count * 1e6
        return f"{latency:8.0f} {cpu:8.0f} {self.found / count / recall.K:7.3f}"


def load(connection: psycopg.Connection, layout: str, parts: int, rows: np.ndarray, metric: str) -> None:
    clauses = {
        "plain": "",
        "shards": f"WITH (shards = {parts})",
        "hash": "PARTITION BY HASH (id)",
        "range": "PARTITION BY RANGE (id)",
    }
    connection.execute("DROP TABLE IF EXISTS recall")
    connection.execute(f"CREATE TABLE recall (id int PRIMARY KEY, v vector({rows.shape[1]})) {clauses[layout]}")
    for part in range(parts if layout in ("hash", "range") else 0):
        first, end = (len(rows) * it // parts for it in (part, part + 1))
        bound = f"WITH (MODULUS {parts}, REMAINDER {part})" if layout == "hash" else f"FROM ({first}) TO ({end})"
        connection.execute(f"CREATE TABLE recall_{part} PARTITION OF recall FOR VALUES {bound}")
    table = recall.Table(connection, rows, rows[:0], metric)
    table.insert(range(len(rows)))
    table.index()
    connection.execute("VACUUM ANALYZE")


def cpu_seconds(server: servers.Server) -> float:
    process = psutil.Process(server.pid)
    return sum(sum(it.cpu_times()[:2]) for it in [process, *process.children()])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binaries", nargs="+", metavar="BINARY")
    parser.add_argument("--pgvector", action="store_true", help="add pgvector, which has no shards")
    parser.add_argument("--parts", type=int, default=32)
    parser.add_argument("--layouts", nargs="+", choices=LAYOUTS, default=LAYOUTS)
    parser.add_argument("--set", choices=recall_sets.SETS, help="a set of the recall suite in place of all of WordNet")
    parser.add_argument("--metric", choices=recall.OPERATORS, default="cosine")
    options = parser.parse_args()
    if options.set:
        rows, queries = recall_sets.load(options.set)
    else:
        words = datasets.WordNet(recall_sets.SHARED / "data" / "wordnet")
        rows, queries = words.base, words.queries
    distances = recall.distances(rows, queries[:QUERIES], options.metric)
    vectors = [wire.Vector(query) for query in queries[:QUERIES]]

    with contextlib.ExitStack() as stack:
        started = {binary: stack.enter_context(servers.quiver(binary)) for binary in options.binaries}
        if options.pgvector:
            peer = servers.pgvector("pginstall18", shared_buffers="4GB", maintenance_work_mem="2GB")
            started["pgvector"] = stack.enter_context(peer)
        connections = {name: stack.enter_context(wire.connect(server.url())) for name, server in started.items()}
        for connection in connections.values():
            connection.execute("SET hnsw.iterative_scan = strict_order; SET enable_seqscan = off")
            connection.execute("SET quiver.busy_poll_us = 0")
        print(f"{'layout':8}{'filter':14}{'µs':>8} {'CPU, µs':>8} {'recall':>7}  server")
        for layout in options.layouts:
            names = [name for name in started if (name, layout) != ("pgvector", "shards")]
            for name in names:
                load(connections[name], layout, options.parts, rows, options.metric)
                wire.settle(started[name].pid)
            for condition, step in FILTERS.items():
                where = f"WHERE {condition.replace('%', '%%')}" if step > 1 else ""
                sql = f"SELECT id FROM recall {where} ORDER BY v {recall.OPERATORS[options.metric]} %b LIMIT {recall.K}"
                bounds = np.partition(distances[:, ::step], recall.K - 1)[:, recall.K - 1]
                results = {name: Measured() for name in names}
                # The first turn warms the caches.
                for turn in range(TURNS + 1):
                    for name in names:
                        own, before = results[name] if turn else Measured(), cpu_seconds(started[name])
                        for vector, exact, bound in zip(vectors, distances, bounds, strict=True):
                            begun = time.perf_counter()
                            found = connections[name].execute(sql, (vector,), prepare=True).fetchall()
                            own.seconds.append(time.perf_counter() - begun)
                            own.found += sum(exact[id] <= bound for (id,) in found)
                        own.cpu_seconds += cpu_seconds(started[name]) - before
                for name, result in results.items():
                    print(f"{layout:8}{condition:14}{result}  {name}", flush=True)


if __name__ == "__main__":
    main()
