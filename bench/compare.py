"""Measures two or more builds of the server, all running, in turn: what a machine does meanwhile meets them alike.

    target/bench/bin/python bench/compare.py PROGRAM PROGRAM … [--only searches|planning|transactions|reports] [--turns N]

Prints the median of each speed (statements, transactions or rows a second), and the median of its ratios to the first one's in the same turn.
"""

import argparse
import contextlib
import functools
import operator
import pathlib
import statistics
import tempfile
from collections.abc import Callable

import pgbench
import planning
import tpch
import wire
from datasets import WordNet
from harness import servers

HERE = pathlib.Path(__file__).parent
SECONDS = 1
TPC_B_SCALE = 10

# What measures each speed, by its name.
Speeds = dict[str, Callable[[], float]]


def searches(server: servers.Server, data: WordNet) -> Speeds:
    """Searches of WordNet, and other statements over its table."""
    dsn = server.url()
    with contextlib.closing(wire.connect(dsn)) as connection:
        wire.load(connection, wire.copied(data))
    pgbench.table_of_queries(server, data)

    def by_pgbench(scripts: list[str], mode: str, clients: int) -> Callable[[], float]:
        return lambda: pgbench.run(server, scripts, mode, clients, SECONDS)["qps"]

    def by_psycopg(text: str, values: Callable[[int], tuple]) -> Callable[[], float]:
        return lambda: wire.statement(dsn, text, SECONDS, values)["qps"]

    return {
        "SELECT 1, pgbench, 1 client": by_pgbench(["SELECT 1;\n"], "prepared", 1),
        "SELECT 1, pgbench, 8 clients": by_pgbench(["SELECT 1;\n"], "prepared", 8),
        "search, psycopg, 1 client": lambda: wire.searches(dsn, data, SECONDS, ef=40)["qps"],
        "search, psycopg, 8 clients": lambda: wire.searches(dsn, data, SECONDS, ef=40, clients=8)["qps"],
        "search, pgbench prepared, 8 clients": by_pgbench(pgbench.from_table(data), "prepared", 8),
        "search, pgbench simple, 8 clients": by_pgbench(pgbench.literals(data), "simple", 8),
        **{f"{name}, psycopg": by_psycopg(*statement) for name, statement in wire.scalar(len(data.base)).items()},
    }


def transactions(server: servers.Server) -> Speeds:
    pgbench.tpc_b_tables(server, TPC_B_SCALE, False)
    return {
        f"TPC-B, {mode}, 4 clients": functools.partial(pgbench.speed, server, mode, 4, 2 * SECONDS)
        for mode in ["simple", "prepared"]
    }


def reports(server: servers.Server, rows: pathlib.Path) -> Speeds:
    """COPY of the tables of TPC-H, then its queries over them."""
    connection = wire.connect(server.url())
    queries = enumerate(tpch.QUERIES, start=1)
    return {
        "COPY of TPC-H's rows": functools.partial(tpch.load, connection, rows),
        **{f"TPC-H {number}": functools.partial(tpch.speed, connection, query) for number, query in queries},
    }


def compare(programs: list[str], prepare: Callable[[servers.Server], Speeds], turns: int) -> None:
    with contextlib.ExitStack() as running:
        measures = []
        for program in programs:
            server = running.enter_context(servers.quiver(program))
            measures.append(prepare(server))
            wire.settle(server.pid)
        for name in measures[0]:
            speeds: list[list[float]] = [[] for _ in programs]
            for turn in range(turns):
                # Every other turn goes backwards, so that no program always follows the same one.
                for at in sorted(range(len(programs)), reverse=turn % 2 == 1):
                    speeds[at].append(measures[at][name]())
            ratios = [statistics.median(map(operator.truediv, own, speeds[0])) for own in speeds]
            cells = (
                f"{statistics.median(own):12,.1f} ({ratio:.2f})" for own, ratio in zip(speeds, ratios, strict=True)
            )
            print(f"{name:36}", *cells, flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", nargs="+", help="quiver binaries")
    parser.add_argument("--only", choices=["searches", "planning", "transactions", "reports"])
    parser.add_argument("--turns", type=int, default=5, help="how often each speed is measured")
    wordnet = HERE.parent.parent / "shared/data/wordnet"
    parser.add_argument("--data", type=pathlib.Path, default=wordnet, help="the folder of the WordNet set")
    options = parser.parse_args()
    if options.only in (None, "searches"):
        compare(options.programs, functools.partial(searches, data=WordNet(options.data)), options.turns)
    if options.only in (None, "planning"):
        compare(options.programs, planning.speeds, options.turns)
    if options.only in (None, "transactions"):
        compare(options.programs, transactions, options.turns)
    if options.only in (None, "reports"):
        with tempfile.TemporaryDirectory(prefix="tpch-") as folder:
            tpch.generate(pathlib.Path(folder))
            compare(options.programs, functools.partial(reports, rows=pathlib.Path(folder)), options.turns)


if __name__ == "__main__":
    main()
