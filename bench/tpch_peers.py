"""Times the queries of tpch.sql on Quiver, PostgreSQL and DuckDB in one run.

    target/bench/bin/python bench/tpch_peers.py PROGRAM [--scale 1]

The program prints the best of three runs of each query. It fails if an answer differs from PostgreSQL's, if a query is
slower than on PostgreSQL, or if the geometric mean is more than twice DuckDB's.
"""

import argparse
import pathlib
import re
import statistics
import sys
import tempfile
import time
from collections.abc import Callable

import duckdb
import psycopg
import tpch
from harness import servers

RUNS = 3
# A query that takes this long is not repeated.
SECONDS_MAX = 5
DUCKDB_RATIO = 2
# Without this index, PostgreSQL scans `lineitem` for each outer row of queries 17 and 20. Quiver gets it too.
INDEX = "CREATE INDEX ON lineitem (l_partkey, l_suppkey)"

# The milliseconds and the rows of each query.
Results = list[tuple[float, list[tuple]]]


def timed(rows_of: Callable[[str], list[tuple]]) -> Results:
    results = []
    for query in tpch.QUERIES:
        times: list[float] = []
        while len(times) < RUNS and sum(times) < SECONDS_MAX:
            begun = time.perf_counter()
            rows = rows_of(query)
            times.append(time.perf_counter() - begun)
        results.append((min(times) * 1000, rows))
    return results


def on_server(server: servers.Server, folder: pathlib.Path) -> Results:
    with psycopg.connect(server.url(), autocommit=True) as connection:
        tpch.load(connection, folder)
        connection.execute(INDEX)
        return timed(lambda query: connection.execute(query).fetchall())


def on_duckdb(folder: pathlib.Path) -> Results:
    with duckdb.connect() as connection:
        # DuckDB uses no key for these queries, and building them takes long.
        connection.execute(re.sub(r",\s*PRIMARY KEY \([^)]*\)| PRIMARY KEY", "", tpch.TABLES))
        for file in folder.glob("*.csv"):
            connection.execute(f"COPY {file.stem} FROM '{file}' (HEADER)")
        return timed(lambda query: connection.execute(query).fetchall())


def report(ours: Results, postgresql: Results, duck: Results) -> bool:
    slower, different = [], []
    print("| query | Quiver | PostgreSQL | DuckDB |")
    for number, (own, theirs, fastest) in enumerate(zip(ours, postgresql, duck, strict=True), start=1):
        print(f"| {number} | {own[0]:.0f} | {theirs[0]:.0f} | {fastest[0]:.0f} |")
        if own[0] > theirs[0]:
            slower.append(number)
        if sorted(map(repr, own[1])) != sorted(map(repr, theirs[1])):
            different.append(number)
    means = [statistics.geometric_mean(time for time, _ in results) for results in (ours, postgresql, duck)]
    print(f"| geometric mean | {' | '.join(f'{mean:.0f}' for mean in means)} |")
    print(f"slower than PostgreSQL: {slower or 'none'}; different answers: {different or 'none'}")
    return not slower and not different and means[0] <= DUCKDB_RATIO * means[2]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", help="a quiver binary")
    parser.add_argument("--scale", type=float, default=1)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="tpch-") as name:
        folder = pathlib.Path(name)
        tpch.generate(folder, options.scale)
        with servers.quiver(options.program) as server:
            ours = on_server(server, folder)
        with servers.pgvector(shared_buffers="4GB", work_mem="256MB") as server:
            postgresql = on_server(server, folder)
        if not report(ours, postgresql, on_duckdb(folder)):
            sys.exit(1)


if __name__ == "__main__":
    main()
