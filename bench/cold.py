"""Measures the first statements of a node with an empty cache, against a local bucket with 30 ms per request and 100 MB/s.

The rows are WordNet's embeddings, repeated with noise. Each figure is the median over several starts. LanceDB searches the
same rows in the same bucket, with the fewest probes that reach the recall of Quiver's hnsw table.

On a busy machine, concurrent requests arrive so far apart that they count as several round trips. To count reliably,
set QUIVER_BUCKET_LATENCY to a longer time in seconds.
"""

import argparse
import functools
import importlib
import os
import pathlib
import struct
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from typing import Any, TypedDict

import datasets
import numpy as np
import psycopg
import pyarrow as pa
import pyarrow.parquet as pq
from harness import cold_node, nodes, throttled_s3

K, QUERIES, TENANT_ROWS, BATCH_ROWS = 10, 100, 500, 4096
LATENCY, BANDWIDTH = float(os.environ.get("QUIVER_BUCKET_LATENCY", "0.03")), 100e6
# The rows of a category are adjacent, and those of a remainder are spread over the whole table.
FILTERS = {"search": "true", "adjacent filter": "lexname = 'noun.food'", "scattered filter": "id % 50 = 0"}
# The seconds of each figure at the first scale.
FIRST_SECONDS: dict[str, float] = {}
Start = Callable[..., AbstractContextManager[psycopg.Connection]]


class FirstStatement(TypedDict):
    """The results of `cost` for each start, and the recall if the statement is a search."""

    costs: list[list[float]]
    recall: float | None


class Data:
    def __init__(self, folder: pathlib.Path, scale: float, queries: int = QUERIES) -> None:
        base = pq.read_table(folder / "base.parquet")
        count = int(2 * len(base) * scale)
        ids = np.arange(count)
        source = ids % len(base) if count >= len(base) else ids * len(base) // count
        self.vectors = datasets.vectors(base)[source]
        random = np.random.default_rng(1)
        for first in range(len(base), count, BATCH_ROWS):
            copies = self.vectors[first : first + BATCH_ROWS]
            copies += random.standard_normal(copies.shape, dtype=np.float32) * 0.01
        self.rows = base.select(["lexname", "gloss"]).take(source).append_column("id", pa.array(ids))
        self.queries = datasets.vectors(pq.read_table(folder / "queries.parquet"))[:queries]
        passing = [ids, ids[self.rows["lexname"].to_numpy() == "noun.food"], ids[::50]]
        self.truth = {
            kind: rows[datasets.nearest(self.vectors if rows is ids else self.vectors[rows], self.queries, K)]
            for kind, rows in zip(FILTERS, passing, strict=True)
        }

    def recall(self, kind: str, find: Callable[[np.ndarray], list[int]]) -> float:
        pairs = zip(self.queries, self.truth[kind], strict=True)
        return sum(len({*find(query)} & {*truth}) for query, truth in pairs) / self.truth[kind].size

    def load(self, db: psycopg.Connection, table: str, count: int) -> None:
        db.execute(f"CREATE TABLE {table} (id bigint PRIMARY KEY, lexname text, gloss text, embedding vector(384))")
        with db.cursor().copy(f"COPY {table} FROM STDIN (FORMAT BINARY)") as copy:
            copy.write(b"PGCOPY\n\xff\r\n\0" + bytes(8))
            for first in range(0, count, BATCH_ROWS):
                copy.write(self.encoded(first, min(count, first + BATCH_ROWS)))
            copy.write(b"\xff\xff")
        db.execute(f"VACUUM {table}")

    def encoded(self, first: int, end: int) -> bytes:
        """Rows in the binary format of COPY, several times as fast as the driver encodes them."""
        texts = (self.rows[name][first:end].cast(pa.binary()).to_pylist() for name in ("lexname", "gloss"))
        rows = zip(range(first, end), *texts, self.vectors[first:end].astype(">f4"), strict=True)
        fields = []
        for key, lexname, gloss, vector in rows:
            fields += [struct.pack(">hiqi", 4, 8, key, len(lexname)), lexname, struct.pack(">i", len(gloss)), gloss]
            fields += [struct.pack(">ihh", 4 + vector.nbytes, len(vector), 0), vector.tobytes()]
        return b"".join(fields)


def add_index(db: psycopg.Connection, table: str, method: str, scale: float) -> int:
    """Returns the bytes of the table with its indexes."""
    lists = f"WITH (lists = {int(300 * scale**0.5)})" if method == "ivfflat" else ""
    db.execute(f"CREATE INDEX ON {table} USING {method} (embedding vector_l2_ops) {lists}")
    db.execute(f"VACUUM {table}")
    return int(db.execute("SELECT pg_total_relation_size(%s)", [table]).fetchall()[0][0])


def throttle(bucket: throttled_s3.Bucket, is_slow: bool) -> None:
    bucket.latency, bucket.bandwidth = (LATENCY, BANDWIDTH) if is_slow else (0.0, float("inf"))


def cost(bucket: throttled_s3.Bucket, work: Callable[..., object], *arguments: object) -> list[float]:
    throttle(bucket, True)
    mark, began = len(bucket.requests), time.monotonic()
    work(*arguments)
    seconds, requests = time.monotonic() - began, bucket.requests[mark:]
    throttle(bucket, False)
    return [seconds, len(requests), sum(it.size for it in requests) / 1e6, throttled_s3.round_trips(requests)]


def report(name: str, costs: Sequence[list[float]], note: str = "") -> None:
    seconds, requests, megabytes, trips = np.median(costs, axis=0)
    if name in FIRST_SECONDS:
        note = f"{seconds / FIRST_SECONDS[name]:.2f} times the first scale  {note}"
    FIRST_SECONDS.setdefault(name, seconds)
    print(f"{name:36}{seconds:8.4f} s{requests:6.0f} requests{megabytes:7.2f} MB{trips:5.1f} round trips  {note}")


def search(db: psycopg.Connection, table: str, kind: str, query: np.ndarray) -> list[int]:
    sql = f"SELECT id, gloss FROM {table} WHERE {FILTERS[kind].replace('%', '%%')} ORDER BY embedding <-> %s LIMIT {K}"
    return [row[0] for row in db.execute(sql, [query])]


def first_statements(
    start: Start, bucket: throttled_s3.Bucket, data: Data, table: str, runs: int
) -> dict[str, FirstStatement]:
    """Measures each kind of search, and a "lookup" by key."""
    found: dict[str, FirstStatement] = {}
    # Nothing is promoted into a cache of this size, so all of these searches are answered by range.
    with start("--cache-size", "1MB") as db:
        recalls = {kind: data.recall(kind, functools.partial(search, db, table, kind)) for kind in FILTERS}
    for kind, recall in recalls.items():
        costs = []
        for query in data.queries[:runs]:
            with start() as db:
                costs.append(cost(bucket, search, db, table, kind, query))
        found[kind] = {"costs": costs, "recall": recall}
    costs = []
    for run in range(runs):
        with start() as db:
            costs.append(cost(bucket, db.execute, f"SELECT id, gloss FROM {table} WHERE id = {321 + 997 * run}"))
    found["lookup"] = {"costs": costs, "recall": None}
    return found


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
    sys.modules.pop("datasets", None)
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

    # Tuning on a local copy of the same files takes a fraction of the time.
    folder = bucket.folder.parent
    for key in bucket.stored("lance/"):
        (folder / key).parent.mkdir(parents=True, exist_ok=True)
        with (folder / key).open("wb") as file:
            file.writelines(part.read_bytes() for part in bucket.objects[key])
    warm = lancedb.connect(folder / "lance").open_table("t")
    for kind, wanted in recalls.items():
        for probes in (max(1, lists // part) for part in (32, 16, 11, 8, 6, 4, 3, 2, 1)):
            if (recall := data.recall(kind, functools.partial(find, warm, kind, probes))) >= wanted - 0.01:
                break
        # A new connection has an empty cache. Opening the table is not counted, because Quiver's start is not either.
        costs = [cost(bucket, find, connect().open_table("t"), kind, probes, query) for query in data.queries[:runs]]
        report(f"LanceDB, first {kind}", costs, f"recall {recall:.3f}, {probes} probes")


def measure(options: argparse.Namespace, scale: float) -> None:
    """Small tables and repeated searches are measured at the first scale only."""
    data, is_first = Data(options.wordnet, scale), scale == options.scales[0]
    recalls: dict[str, float] = {}
    tenants, (loaded, *cloned) = options.tenants if is_first else 0, options.indexes
    with tempfile.TemporaryDirectory() as root, throttled_s3.bucket(pathlib.Path(root, "bucket")) as bucket:
        start = functools.partial(cold_node.started, options.binary, pathlib.Path(root, "data"), bucket)
        with start("--cache-size", "30GB") as db:
            began = time.monotonic()
            db.execute("CREATE EXTENSION pg_prewarm; ALTER ROLE quiver SET ivfflat.probes = 30")
            for tenant in range(tenants):
                data.load(db, f"tenant{tenant}", TENANT_ROWS)
                add_index(db, f"tenant{tenant}", "hnsw", scale)
            data.load(db, loaded, len(data.vectors))
            for table in cloned:
                db.execute(f"CREATE TABLE {table} CLONE {loaded}")
            sizes = {table: add_index(db, table, table, scale) for table in options.indexes}
            print(f"{len(data.vectors):,} rows, loaded and indexed in {time.monotonic() - began:.0f} s")
        if tenants:
            with start() as db:
                first = cost(bucket, search, db, "tenant0", "search", data.queries[0])
                listings = sum(it.kind == "LIST" and "/shards" in it.key for it in bucket.requests)
            report("small table, first search", [first], f"{listings} listings of segments before the answer")
        for table, size in sizes.items():
            print(f"{table}: {size / 1e6:.0f} MB in the bucket, {size / data.vectors.nbytes:.2f} times the vectors")
            for kind, statement in first_statements(start, bucket, data, table, options.runs).items():
                recall = statement["recall"]
                report(f"{table}, first {kind}", statement["costs"], "" if recall is None else f"recall {recall:.3f}")
                if table == loaded and recall is not None:
                    recalls[kind] = recall
            if is_first:
                repeated_searches(start, bucket, data, table, size)
        if options.lancedb:
            measure_lancedb(bucket, data, recalls, options.runs)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("wordnet", type=pathlib.Path, help="the directory with base.parquet and queries.parquet")
    parser.add_argument("--scales", type=float, nargs="+", default=[1], help="1 is 231,318 rows")
    parser.add_argument("--indexes", nargs="+", choices=["hnsw", "ivfflat"], default=["hnsw", "ivfflat"])
    parser.add_argument("--tenants", type=int, default=200, help="the number of small tables")
    parser.add_argument("--runs", type=int, default=5, help="the starts for each figure")
    parser.add_argument("--lancedb", action="store_true", help="also measure LanceDB, which must be installed")
    options = parser.parse_args()
    for scale in options.scales:
        measure(options, scale)


if __name__ == "__main__":
    main()
