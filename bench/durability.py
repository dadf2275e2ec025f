"""Measures `--durability bucket` against a local bucket with a set latency. Times are given in multiples of that latency.

Clients insert single rows in a loop. Then the server is killed, and another one answers a search from an empty directory.
"""

import argparse
import concurrent.futures
import contextlib
import os
import pathlib
import statistics
import tempfile
import time
from collections.abc import Iterator

import psycopg
from harness import nodes, throttled_s3, waiting

OPTIONS = ["--object-store", "s3://bucket/data", "--durability", "bucket"]
DIMENSIONS, BATCH_ROWS = 8, 100_000


@contextlib.contextmanager
def started(binary: str, folder: pathlib.Path) -> Iterator[str]:
    """Yields the connection string of a server on a new directory, which is killed at the end."""
    cluster = nodes.Cluster(binary, str(folder), options=OPTIONS)
    try:
        cluster.start(1)
        waiting.until("the server", lambda: cluster.connect(1), ignoring=(psycopg.OperationalError,)).close()
        yield cluster.conninfo(1)
    finally:
        cluster.stop()


def commits(url: str, bucket: throttled_s3.Bucket, clients: int, seconds: float) -> None:
    def write(db: psycopg.Connection) -> list[float]:
        times, end = [], time.monotonic() + seconds
        while (began := time.monotonic()) < end:
            db.execute("INSERT INTO events (note) VALUES ('x')")
            times.append((time.monotonic() - began) / bucket.latency)
        return times

    with contextlib.ExitStack() as stack, concurrent.futures.ThreadPoolExecutor(clients) as pool:
        sessions = [stack.enter_context(psycopg.connect(url, autocommit=True)) for _ in range(clients)]
        bucket.requests.clear()
        times = [each for session in pool.map(write, sessions) for each in session]
    writes = sum(it.kind == "PUT" and "/recovery/log/" in it.key for it in bucket.requests)
    percentiles = statistics.quantiles(times, n=100)
    print(
        f"{clients} clients: {len(times) / seconds:.1f} commits a second, {len(times) / writes:.1f} commits a write, "
        f"median {percentiles[49]:.2f} and 99th percentile {percentiles[98]:.2f} latencies"
    )


def load(db: psycopg.Connection, rows: int) -> None:
    db.execute(f"CREATE TABLE items (id int, v vector({DIMENSIONS}))")
    vector = f"ARRAY[{', '.join(['random()'] * DIMENSIONS)}]"
    for first in range(0, rows, BATCH_ROWS):
        last = min(first + BATCH_ROWS, rows) - 1
        db.execute(f"INSERT INTO items SELECT g, {vector} FROM generate_series({first}, {last}) g")
    db.execute("CREATE INDEX ON items USING ivfflat (v vector_l2_ops)")
    db.execute("VACUUM items")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--latency", type=float, default=0.05, help="the seconds that each request takes")
    parser.add_argument("--seconds", type=float, default=10, help="how long each number of clients writes")
    parser.add_argument("--rows", type=int, default=1_000_000, help=f"the vectors, of {DIMENSIONS} dimensions")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as root, throttled_s3.bucket(pathlib.Path(root, "bucket")) as bucket:
        os.environ |= bucket.environment
        with started(options.binary, pathlib.Path(root, "first")) as url, psycopg.connect(url, autocommit=True) as db:
            load(db, options.rows)
            db.execute("CREATE TABLE events (id bigserial PRIMARY KEY, note text)")
            bucket.latency = options.latency
            for clients in [1, 64]:
                commits(url, bucket, clients, options.seconds)
        bucket.requests.clear()
        began = time.monotonic()
        with started(options.binary, pathlib.Path(root, "second")) as url, psycopg.connect(url) as db:
            db.execute(f"SELECT id FROM items ORDER BY v <-> '{[0.5] * DIMENSIONS}' LIMIT 10")
            latencies, requests = (time.monotonic() - began) / bucket.latency, bucket.requests.copy()
        print(
            f"first search from an empty directory: {latencies:.0f} latencies, "
            f"{len(requests)} requests in {throttled_s3.round_trips(requests)} round trips"
        )


if __name__ == "__main__":
    main()
