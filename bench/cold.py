"""Measures the first statements of a node with an empty cache, against a local bucket with 30 ms per request and 100 MB/s.

The rows are WordNet's embeddings, repeated with noise. Each figure is the mean over several starts. LanceDB searches the
same rows in the same bucket, with the fewest probes that reach the recall of Quiver's hnsw table.

On a busy machine, concurrent requests arrive so far apart that they count as several round trips. To count reliably,
set QUIVER_BUCKET_LATENCY to a longer time in seconds.
"""

import argparse
import functools
import importlib
import os
import pathlib
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from typing import Any

import datasets
import numpy as np
import psycopg
import pyarrow as pa
import pyarrow.parquet as pq
from harness import cold_node, nodes, throttled_s3

K, QUERIES, TENANT_ROWS = 10, 50, 500
LATENCY = float(os.environ.get("QUIVER_BUCKET_LATENCY", "0.03"))
# The rows of a category are adjacent, and those of a remainder are spread over the whole table.
FILTERS = {"search": "true", "adjacent filter": "lexname = 'noun.food'", "scattered filter": "id % 50 = 0"}
Start = Callable[..., AbstractContextManager[psycopg.Connection]]


class Data:
    def __init__(self, folder: pathlib.Path, scale: float) -> None:
        base = pq.read_table(folder / "base.parquet")
        count = int(2 * len(base) * scale)
        ids = np.arange(count)
        source = ids % len(base) if count >= len(base) else ids * len(base) // count
        self.vectors = datasets.vectors(base)[source]
        copies = self.vectors[len(base) :]
        copies += np.random.default_rng(1).standard_normal(copies.shape, dtype=np.float32) * 0.01
        self.rows = base.select(["lexname", "gloss"]).take(source).append_column("id", pa.array(ids))
        self.queries = datasets.vectors(pq.read_table(folder / "queries.parquet"))[:QUERIES]
        passing = [ids, ids[self.rows["lexname"].to_numpy() == "noun.food"], ids[::50]]
        self.truth = {
            kind: rows[datasets.nearest(self.vectors[rows], self.queries, K)]
            for kind, rows in zip(FILTERS, passing, strict=True)
        }

    def recall(self, kind: str, find: Callable[[np.ndarray], list[int]]) -> float:
        pairs = zip(self.queries, self.truth[kind], strict=True)
        return sum(len({*find(query)} & {*truth}) for query, truth in pairs) / self.truth[kind].size

    def load(self, db: psycopg.Connection, table: str, count: int, index: str) -> None:
        db.execute(f"CREATE TABLE {table} (id bigint PRIMARY KEY, lexname text, gloss text, embedding vector(384))")
        with db.cursor().copy(f"COPY {table} FROM STDIN (FORMAT BINARY)") as copy:
            copy.set_types(["int8", "text", "text", "vector"])
            for row in self.rows[:count].to_pylist():
                copy.write_row((row["id"], row["lexname"], row["gloss"], self.vectors[row["id"]]))
        for sql in [f"VACUUM {table}", f"CREATE INDEX ON {table} USING {index}", f"VACUUM {table}"]:
            db.execute(sql)


def throttle(bucket: throttled_s3.Bucket, is_slow: bool) -> None:
    bucket.latency, bucket.bandwidth = (LATENCY, 100e6) if is_slow else (0.0, float("inf"))


def cost(bucket: throttled_s3.Bucket, work: Callable[..., object], *arguments: object) -> list[float]:
    throttle(bucket, True)
    mark, began = len(bucket.requests), time.monotonic()
    work(*arguments)
    seconds, requests = time.monotonic() - began, bucket.requests[mark:]
    throttle(bucket, False)
    return [seconds, len(requests), sum(it.size for it in requests) / 1e6, throttled_s3.round_trips(requests)]


def report(name: str, costs: Sequence[list[float]], note: str = "") -> None:
    seconds, requests, megabytes, trips = np.mean(costs, axis=0)
    print(f"{name:36}{seconds:8.4f} s{requests:6.0f} requests{megabytes:7.2f} MB{trips:5.1f} round trips  {note}")


def search(db: psycopg.Connection, table: str, kind: str, query: np.ndarray) -> list[int]:
    sql = f"SELECT id, gloss FROM {table} WHERE {FILTERS[kind].replace('%', '%%')} ORDER BY embedding <-> %s LIMIT {K}"
    return [row[0] for row in db.execute(sql, [query])]


def first_statements(start: Start, bucket: throttled_s3.Bucket, data: Data, table: str, runs: int) -> dict[str, float]:
    """Returns the cold recall of each kind of search."""
    # Nothing is promoted into a cache of this size, so all of these searches are answered by range.
    with start("--cache-size", "1MB") as db:
        recalls = {kind: data.recall(kind, functools.partial(search, db, table, kind)) for kind in FILTERS}
    for kind, recall in recalls.items():
        costs = []
        for query in data.queries[:runs]:
            with start() as db:
                costs.append(cost(bucket, search, db, table, kind, query))
        report(f"{table}, first {kind}", costs, f"recall {recall:.3f}")
    costs = []
    for run in range(runs):
        with start() as db:
            costs.append(cost(bucket, db.execute, f"SELECT id, gloss FROM {table} WHERE id = {321 + 997 * run}"))
    report(f"{table}, first lookup", costs)
    return recalls


def repeated_searches(start: Start, bucket: throttled_s3.Bucket, data: Data, table: str, size: int) -> None:
    for name, cache_bytes in [("a third cached", size // 3), ("prewarmed", 2 * size)]:
        with start("--cache-size", f"{cache_bytes >> 10}kB") as db:
            if cache_bytes > size:
                db.execute("SELECT pg_prewarm(%s)", [table])
            recall = data.recall("search", functools.partial(search, db, table, "search"))
            costs = [cost(bucket, search, db, table, "search", query) for query in data.queries]
            cached = sum(nodes.file_sizes(bucket.folder.parent / "data" / "cache").values())
        report(f"{table}, {name}", costs, f"recall {recall:.3f}, {cached / 1e6:.0f} of {cache_bytes / 1e6:.0f} MB used")


def measure_lancedb(bucket: throttled_s3.Bucket, data: Data, recalls: dict[str, float], runs: int) -> None:
    # LanceDB would take our module of this name for that of Hugging Face.
    del sys.modules["datasets"]
    lancedb = importlib.import_module("lancedb")
    options = {name.lower().removesuffix("_url"): value for name, value in bucket.environment.items()}
    connect = functools.partial(lancedb.connect, "s3://bucket/lance", storage_options=options | {"allow_http": "true"})
    vectors = pa.FixedSizeListArray.from_arrays(data.vectors.ravel(), data.vectors.shape[1])
    warm, lists = connect().create_table("t", data.rows.append_column("vector", vectors)), int(len(vectors) ** 0.5)
    warm.create_index("vector", config=lancedb.index.IvfRq(distance_type="l2", num_partitions=lists))

    def find(table: Any, kind: str, probes: int, query: np.ndarray) -> list[int]:
        request = table.search(query).nprobes(probes).refine_factor(8).select(["id", "gloss", "_distance"]).limit(K)
        request = request if kind == "search" else request.where(FILTERS[kind], prefilter=True)
        return list(request.to_arrow()["id"].to_pylist())

    for kind, wanted in recalls.items():
        for probes in (max(1, lists >> shift) for shift in range(4, -1, -1)):
            if (recall := data.recall(kind, functools.partial(find, warm, kind, probes))) >= wanted - 0.01:
                break
        # A new connection has an empty cache. Opening the table is not counted, because Quiver's start is not either.
        costs = [cost(bucket, find, connect().open_table("t"), kind, probes, query) for query in data.queries[:runs]]
        report(f"LanceDB, first {kind}", costs, f"recall {recall:.3f}, {probes} probes")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("wordnet", type=pathlib.Path, help="the directory with base.parquet and queries.parquet")
    parser.add_argument("--scale", type=float, default=1, help="1 is 231,318 rows")
    parser.add_argument("--indexes", nargs="+", choices=["hnsw", "ivfflat"], default=["hnsw", "ivfflat"])
    parser.add_argument("--tenants", type=int, default=200, help="the number of small tables")
    parser.add_argument("--runs", type=int, default=5, help="the starts for each figure")
    parser.add_argument("--lancedb", action="store_true", help="also measure LanceDB, which must be installed")
    options = parser.parse_args()
    data, recalls = Data(options.wordnet, options.scale), {}
    with tempfile.TemporaryDirectory() as root, throttled_s3.bucket(pathlib.Path(root, "bucket")) as bucket:
        start = functools.partial(cold_node.started, options.binary, pathlib.Path(root, "data"), bucket)
        with start() as db:
            db.execute("CREATE EXTENSION pg_prewarm; ALTER ROLE quiver SET ivfflat.probes = 30")
            for tenant in range(options.tenants):
                data.load(db, f"tenant{tenant}", TENANT_ROWS, "hnsw (embedding vector_l2_ops)")
        if options.tenants:
            with start() as db:
                first = cost(bucket, search, db, "tenant0", "search", data.queries[0])
                listings = sum(it.kind == "LIST" and "/shards/" in it.key for it in bucket.requests)
            report("small table, first search", [first], f"{listings} listings of segments before the answer")
        for table in options.indexes:
            with start() as db:
                lists = f"WITH (lists = {int(300 * options.scale**0.5)})" if table == "ivfflat" else ""
                data.load(db, table, len(data.vectors), f"{table} (embedding vector_l2_ops) {lists}")
                [(size,)] = db.execute("SELECT pg_total_relation_size(%s)", [table]).fetchall()
            print(f"{table}: {size / 1e6:.0f} MB in the bucket, {size / data.vectors.nbytes:.2f} times the vectors")
            recalls[table] = first_statements(start, bucket, data, table, options.runs)
            repeated_searches(start, bucket, data, table, size)
        if options.lancedb:
            measure_lancedb(bucket, data, recalls[options.indexes[0]], options.runs)


if __name__ == "__main__":
    main()
