"""Quiver beside its peers, in one run on one machine: what is measured, in which order. See `bench/run --help`.

Figures are kept in bench/out/results.json as they come, with --dist in results-dist.json: an interrupted run goes on where it was, `--again` begins anew.
"""

import argparse
import contextlib
import pathlib
import re
import tempfile
import time

import index_only
import pgbench
import report
import streaming
import wire
from datasets import Clustered, Embedded, WordNet
from harness import servers
from results import Results

HERE = pathlib.Path(__file__).parent
STRICT = ["SET hnsw.iterative_scan = strict_order"]
SHARES = 100
# How long rows arrive while others are searched: several rounds of flushes, builds and merges, whatever the other speeds take.
ARRIVING_SECONDS = 60
# How often a speed is measured: client and server take turns, and how long that takes depends on where the system puts them.
TURNS = 5
FILTER_TURNS = 3
# After so long a server has given back what it no longer uses.
TRIMMED_SECONDS = 12


def steps(server, data, seconds: float, is_quiver: bool):
    """Names, how often each is measured, and how, in their order: each changes nothing that a later one reads."""
    dsn = server.url()
    yield "SELECT 1, 1 client", TURNS, lambda: wire.cost(server, seconds, lambda: wire.statement(dsn, "SELECT 1", seconds))
    yield "SELECT 1, 8 clients", TURNS, lambda: wire.statement(dsn, "SELECT 1", seconds, clients=8)
    for clients in wire.CLIENTS:
        yield f"pgbench SELECT 1, {clients} clients", TURNS, lambda c=clients: pgbench.run(server, ["SELECT 1;\n"], "prepared", c, seconds)
    for clients in wire.CLIENTS:
        for ef in wire.EFS:
            yield f"search k 10, ef {ef}, {clients} clients", TURNS, lambda ef=ef, c=clients: wire.searches(dsn, data, seconds, ef=ef, clients=c)
    for ef in (100, 200, 400):
        yield f"search k 100, ef {ef}, 1 client", TURNS, lambda ef=ef: wire.searches(dsn, data, seconds, ef=ef, k=100)
    yield "processor of a search, ef 40", TURNS, lambda: wire.cost(server, seconds, lambda: wire.searches(dsn, data, seconds, ef=40))
    yield "search with text columns, ef 40", TURNS, lambda: with_text(dsn, data, seconds)
    for clients in wire.CLIENTS:
        yield f"pgbench prepared, ef 40, {clients} clients", TURNS, lambda c=clients: pgbench.run(server, pgbench.from_table(data), "prepared", c, seconds)
        yield f"pgbench simple, ef 40, {clients} clients", TURNS, lambda c=clients: pgbench.run(server, pgbench.literals(data), "simple", c, seconds)
    for where in wire.FILTERS:
        yield f"filter {where}", FILTER_TURNS, Filtered(dsn, data, seconds, where, [] if is_quiver else STRICT)
    for name, (sql, values) in wire.scalar(len(data.base)).items():
        yield f"scalar {name}", TURNS, lambda sql=sql, values=values: wire.statement(dsn, sql, seconds, values)
    for clients in wire.CLIENTS:
        yield f"INSERT, {clients} clients", 1, lambda c=clients: settled(server, wire.inserts(dsn, data, c, seconds))
    yield "streaming", 1, lambda: settled(server, streaming.measure(server, data, ARRIVING_SECONDS, 2000))
    first = 1000 if is_quiver else 100
    yield "highest rate", 1, lambda: settled(server, streaming.highest_rate(server, data, 5 * seconds, first))


def with_text(dsn, data, seconds: float) -> dict:
    """Searches for text columns, too, and the p50 of those without, right before."""
    without = wire.searches(dsn, data, seconds, ef=40)
    return wire.searches(dsn, data, seconds, ef=40, columns="id, words, gloss") | {"without_ms": without["p50_ms"]}


class Filtered:
    """Searches with a filter and the least `ef_search` that finds enough; if none does, the one that finds most. The first call looks for it."""

    def __init__(self, dsn, data, seconds: float, where: str, settings: list[str]):
        self.dsn, self.data, self.seconds = dsn, data, seconds
        self.asked, self.efs = {"where": where, "settings": settings}, wire.FILTER_EFS

    def __call__(self) -> dict:
        if "truth" not in self.asked:
            mask = self.data.mask(self.asked["where"])
            self.share, self.asked["truth"] = float(mask.mean()), self.data.filtered_truth(mask, SHARES)
        most = {"recall": -1.0}
        for ef in self.efs:
            got = wire.searches(self.dsn, self.data, self.seconds, ef=ef, **self.asked)
            if got["recall"] > most["recall"]:
                most = got | {"ef": ef}
            if got["recall"] >= wire.ENOUGH:
                break
        self.efs = (most["ef"],)
        return most | {"share": self.share}


def settled(server, got: dict) -> dict:
    """What writes leave behind is not measured with what comes next, on the other server either."""
    wire.settle(server.pid)
    return got


def over_the_wire(results, data, seconds: float, binary: str, wanted: str) -> None:
    """The servers run beside each other and are asked in turn: a shared machine is faster at one time than at another."""
    names = ["version", "load", *(name for name, _, _ in steps(NoServer, data, seconds, True))]
    if results.has("quiver", [*names, "memory"]) and results.has("pgvector", names):
        return
    with tempfile.TemporaryDirectory(prefix="quiver-") as folder:
        with servers.quiver(binary, folder) as own, servers.pgvector("pginstall18", shared_buffers="4GB", max_wal_size="8GB") as other:
            running = {"quiver": own, "pgvector": other}
            chunks = wire.copied(data)
            for name, server in running.items():
                load(results, name, server, data, chunks)
            for steps_of_both in zip(*(steps(server, data, seconds, name == "quiver") for name, server in running.items())):
                (name, turns, _), *_ = steps_of_both
                if not re.search(wanted, name):
                    continue
                results.in_turn(name, {peer: measure for peer, (_, _, measure) in zip(running, steps_of_both)}, turns)
        if re.search(wanted, "memory"):
            results.once("quiver", "memory", lambda: after_restart(binary, folder, data, seconds))


def load(results, name: str, server, data, chunks: list[bytes]) -> None:
    with contextlib.closing(wire.connect(server.url())) as connection:
        version = connection.execute("SELECT version()").fetchone()[0]
        results.once(name, "version", lambda: version)
        loaded = wire.load(connection, chunks)
        results.once(name, "load", lambda: loaded | {"settled_s": wire.settle(server.pid)})
        pgbench.table_of_queries(server, data)
        # Else PostgreSQL writes for minutes, while others are measured.
        connection.execute("CHECKPOINT")
        wire.settle(server.pid)


def after_restart(binary: str, folder: str, data, seconds: float) -> dict:
    """What a server that was just started over the loaded folder has in memory once every query has been asked, and an empty one."""
    with servers.quiver(binary) as empty:
        wire.statement(empty.url(), "SELECT 1", seconds)
        time.sleep(TRIMMED_SECONDS)
        nothing = wire.resident(empty.pid)
    with servers.quiver(binary, folder) as server:
        wire.searches(server.url(), data, 2 * seconds, ef=100)
        time.sleep(TRIMMED_SECONDS)
        return wire.resident(server.pid) | {"empty": nothing, "rows": len(data.base)}


class NoServer:
    """Stands for a server where only names of steps are wanted."""

    pid = 0

    @staticmethod
    def url() -> str:
        return ""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quiver", required=True, help="the quiver binary, built with --release")
    parser.add_argument("--dist", action="store_true", help="scripts/dist has built it: the report says so")
    parser.add_argument("--sweep", required=True, type=pathlib.Path, help="the example `sweep` of quiver-index, built with --release")
    parser.add_argument("--data", required=True, type=pathlib.Path, help="the folder of the WordNet set")
    parser.add_argument("--seconds", type=float, default=5.0, help="how long each speed is measured")
    parser.add_argument("--only", choices=("index", "wire", "large"), help="one part of it")
    parser.add_argument("--steps", default="", help="a regular expression that selects measurements over the wire by name")
    parser.add_argument("--libraries", nargs="*", choices=report.LIBRARIES, default=report.LIBRARIES, help="the peers of the index alone")
    parser.add_argument("--again", action="store_true", help="forget what has been measured")
    parser.add_argument("--out", type=pathlib.Path, help="where figures are kept")
    parser.add_argument("--report", type=pathlib.Path, help="the folder to write benchmarks.md and its plots to")
    arguments = parser.parse_args()
    arguments.out = arguments.out or HERE / "out" / ("results-dist.json" if arguments.dist else "results.json")
    if arguments.again:
        arguments.out.unlink(missing_ok=True)
    results = Results(arguments.out)
    words = WordNet(arguments.data)
    if arguments.only in (None, "index"):
        index_only.measure(results, words, arguments.sweep, arguments.libraries)
    if arguments.only in (None, "wire"):
        over_the_wire(results, words, arguments.seconds, arguments.quiver, arguments.steps)
    if arguments.only in (None, "large"):
        index_only.measure(results, Clustered(50_000, 1536, arguments.out.parent), arguments.sweep, arguments.libraries)
        index_only.measure(results, Embedded(1_000_000, 768), arguments.sweep, arguments.libraries)
    if arguments.report:
        report.write(results, arguments.report, arguments.seconds, arguments.dist)


main()
