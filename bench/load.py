"""Loads one Parquet file of random vectors into Quiver and into LanceDB, and checks that an export loads as identical rows.
It also times a clone of the loaded table and of a table with one row.

    python bench/load.py --quiver target/release/quiver

Neither system builds an index or checks a key. Quiver's time includes the fsync of all rows. The exit status is 1 if Quiver is slower,
exceeds its memory limit, or returns other rows.
"""

import argparse
import os
import pathlib
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable

import lancedb
import numpy
import psycopg
import pyarrow as pa
import pyarrow.dataset
import pyarrow.parquet as pq
from harness import servers

GROUP_ROWS = 50_000
CLONES = 9


def write_file(path: pathlib.Path, rows: int, dimensions: int) -> None:
    schema = pa.schema({"id": pa.int64(), "body": pa.string(), "embedding": pa.list_(pa.float32(), dimensions)})
    dice = numpy.random.default_rng(0)
    with pq.ParquetWriter(path, schema) as writer:
        for first in range(0, rows, GROUP_ROWS):
            ids = range(first, min(rows, first + GROUP_ROWS))
            vectors = pa.FixedSizeListArray.from_arrays(dice.random(len(ids) * dimensions, numpy.float32), dimensions)
            writer.write_table(pa.table([list(ids), [f"document {id}" for id in ids], vectors], schema=schema))


def timed(label: str, work: Callable[[], object]) -> float:
    # The disk must not be busy with what an earlier step has written.
    os.sync()
    begun = time.perf_counter()
    work()
    seconds = time.perf_counter() - begun
    print(f"{label:24}{seconds:8.2f} s", flush=True)
    return seconds


def time_clones(db: psycopg.Connection, rows: int) -> None:
    """Prints the medians of clones that alternate, so that background merges slow both tables alike."""
    db.execute("CREATE TABLE tiny AS SELECT * FROM docs LIMIT 1")
    seconds: dict[str, list[float]] = {"docs": [], "tiny": []}
    for source in [*seconds] * CLONES:
        begun = time.perf_counter()
        db.execute(f"CREATE TABLE trial CLONE {source}")
        seconds[source].append(time.perf_counter() - begun)
        db.execute("DROP TABLE trial")
    for source, label in [("docs", f"clone of {rows} rows"), ("tiny", "clone of 1 row")]:
        print(f"{label:24}{1000 * statistics.median(seconds[source]):8.2f} ms", flush=True)


def fingerprint(path: pathlib.Path) -> int:
    """A hash of all rows that does not depend on their order."""
    total = 0
    for batch in pq.ParquetFile(path).iter_batches(8192):
        vectors = batch["embedding"].flatten().to_numpy().reshape(len(batch), -1)
        rows = zip(batch["id"].to_pylist(), batch["body"].to_pylist(), map(bytes, vectors), strict=True)
        total += sum(map(hash, rows))
    return total


def peak_megabytes(pid: int) -> int:
    return int(pathlib.Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) // 1024


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quiver", required=True, help="the binary")
    parser.add_argument("--rows", type=int, default=1_000_000)
    parser.add_argument("--dimensions", type=int, default=384)
    parser.add_argument("--memory-mb", type=int, default=1024, help="the server's memory limit")
    args = parser.parse_args()
    options = [f"--memory-limit={args.memory_mb}MB"]

    def command(server: servers.Server, verb: str, path: pathlib.Path) -> None:
        subprocess.run(
            [args.quiver, verb, path, "--table=docs", "--server", server.url()], check=True, stdout=subprocess.DEVNULL
        )

    with tempfile.TemporaryDirectory() as directory:
        file = pathlib.Path(directory, "docs.parquet")
        write_file(file, args.rows, args.dimensions)
        expected = fingerprint(file)
        with tempfile.TemporaryDirectory() as tables:
            lance = lancedb.connect(tables)
            peer = timed("LanceDB", lambda: lance.create_table("docs", pyarrow.dataset.dataset(file)))
        with (
            servers.quiver(args.quiver, options=[*options, f"--import-from={directory}"]) as server,
            psycopg.connect(server.url(), autocommit=True) as db,
        ):
            db.execute(f"CREATE TABLE docs (id bigint, body text, embedding vector({args.dimensions}))")
            copy = timed("COPY FROM a file", lambda: db.execute(f"COPY docs FROM '{file}'"))
            peak = peak_megabytes(server.pid)
            time_clones(db, args.rows)
        with servers.quiver(args.quiver, options=options) as server:
            load = timed("quiver load", lambda: command(server, "load", file))
            peak = max(peak, peak_megabytes(server.pid))
            timed("quiver export", lambda: command(server, "export", file))
        with servers.quiver(args.quiver, options=options) as server:
            command(server, "load", file)
            command(server, "export", file)
        is_identical = fingerprint(file) == expected
    print(f"peak resident memory of a load: {peak} MB; identical rows: {is_identical}")
    return int(max(copy, load) > peer or peak > args.memory_mb or not is_identical)


if __name__ == "__main__":
    sys.exit(main())
