"""Times the queries of tpch.sql on Quiver, PostgreSQL and DuckDB in one run.

    target/bench/bin/python bench/tpch_peers.py PROGRAM [--scale 1] [--memory-limit 256MB]

The program prints the milliseconds of the best run of each query, and the CPU time of that run in parentheses. It fails if
a query fails, if an answer differs from PostgreSQL's, if a query is slower than on PostgreSQL, or if the geometric mean is
more than twice DuckDB's.

With --memory-limit, PostgreSQL gets half of the limit as shared_buffers and an eighth as work_mem, and DuckDB is left
out. The times then pass if Quiver's geometric mean is no worse than PostgreSQL's.
"""

import argparse
import os
import pathlib
import re
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from typing import NamedTuple

import duckdb
import psycopg
import tpch
import wire
from harness import servers

# A query that takes this long is not repeated.
SECONDS_MAX = 5
DUCKDB_RATIO = 2
# Without this index, PostgreSQL scans `lineitem` for each outer row of queries 17 and 20. Quiver gets it too.
INDEX = "CREATE INDEX ON lineitem (l_partkey, l_suppkey)"


class Run(NamedTuple):
    milliseconds: float
    cpu_milliseconds: float
    # The rows, or the error.
    answer: list[tuple] | str


def timed(rows_of: Callable[[str], list[tuple]], pid: int, runs_max: int) -> list[Run]:
    """Returns the best run of each query. The CPU time is that of the process `pid` and its children."""
    results = []
    for query in tpch.QUERIES:
        runs: list[Run] = []
        while len(runs) < runs_max and sum(run.milliseconds for run in runs) < SECONDS_MAX * 1000:
            cpu, begun = wire.processor(pid), time.perf_counter()
            answer: list[tuple] | str
            try:
                answer = rows_of(query)
            except psycopg.Error as error:
                answer = f"{error.sqlstate} {error}"
            runs.append(Run((time.perf_counter() - begun) * 1000, (wire.processor(pid) - cpu) * 1000, answer))
        results.append(min(runs, key=lambda run: run.milliseconds))
    return results


def on_server(server: servers.Server, folder: pathlib.Path, runs_max: int) -> list[Run]:
    with psycopg.connect(server.url(), autocommit=True) as connection:
        tpch.load(connection, folder)
        connection.execute(INDEX)
        wire.settle(server.pid)
        return timed(lambda query: connection.execute(query).fetchall(), server.pid, runs_max)


def on_duckdb(folder: pathlib.Path, runs_max: int) -> list[Run]:
    with duckdb.connect() as connection:
        # DuckDB uses no key for these queries, and building them takes long.
        connection.execute(re.sub(r",\s*PRIMARY KEY \([^)]*\)| PRIMARY KEY", "", tpch.TABLES))
        for file in folder.glob("*.csv"):
            connection.execute(f"COPY {file.stem} FROM '{file}' (HEADER)")
        return timed(lambda query: connection.execute(query).fetchall(), os.getpid(), runs_max)


def report(results: dict[str, list[Run]]) -> bool:
    """Prints the results of each system, and returns whether Quiver's pass."""
    print(f"| query | {' | '.join(results)} |")
    for number, runs in enumerate(zip(*results.values(), strict=True), start=1):
        print(f"| {number} | {' | '.join(f'{run.milliseconds:.0f} ({run.cpu_milliseconds:.0f})' for run in runs)} |")
    means = {name: statistics.geometric_mean(run.milliseconds for run in runs) for name, runs in results.items()}
    print(f"| geometric mean | {' | '.join(f'{mean:.0f}' for mean in means.values())} |")
    totals = (sum(run.cpu_milliseconds for run in runs) for runs in results.values())
    print(f"| total CPU time | {' | '.join(f'{total:.0f}' for total in totals)} |")
    slower, different = [], []
    for number, (own, theirs) in enumerate(zip(results["Quiver"], results["PostgreSQL"], strict=True), start=1):
        if own.milliseconds > theirs.milliseconds:
            slower.append(number)
        if isinstance(own.answer, str):
            print(f"query {number} failed: {own.answer}")
        if isinstance(own.answer, str) or sorted(map(repr, own.answer)) != sorted(map(repr, theirs.answer)):
            different.append(number)
    print(f"slower than PostgreSQL: {slower or 'none'}; different answers: {different or 'none'}")
    if "DuckDB" not in results:
        return not different and means["Quiver"] <= means["PostgreSQL"]
    return not different and not slower and means["Quiver"] <= DUCKDB_RATIO * means["DuckDB"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", help="a quiver binary")
    parser.add_argument("--scale", type=float, default=1)
    parser.add_argument("--runs", type=int, default=3, help="the runs of each query")
    parser.add_argument("--memory-limit", type=wire.megabytes, help="Quiver's limit in MB or GB")
    options = parser.parse_args()
    limit = options.memory_limit
    shared_buffers, work_mem = (limit // 2, limit // 8) if limit else (4096, 256)
    with tempfile.TemporaryDirectory(prefix="tpch-") as name:
        folder, results = pathlib.Path(name), {}
        tpch.generate(folder, options.scale)
        with servers.quiver(options.program, options=["--memory-limit", f"{limit}MB"] if limit else []) as server:
            results["Quiver"] = on_server(server, folder, options.runs)
        with servers.pgvector(shared_buffers=f"{shared_buffers}MB", work_mem=f"{work_mem}MB") as server:
            results["PostgreSQL"] = on_server(server, folder, options.runs)
        if not limit:
            results["DuckDB"] = on_duckdb(folder, options.runs)
        if not report(results):
            sys.exit(1)


if __name__ == "__main__":
    main()
