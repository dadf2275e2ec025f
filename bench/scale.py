"""What more nodes give. One machine gets no faster by more processes, so this measures the processor time on each node.

    target/bench/bin/python bench/scale.py PROGRAM [--only replicas|segments|reports|faults] [--scale FACTOR]

replicas  sessions spread evenly over 1, 2, 4 and 8 replicas, which work at once or in turn; beside them as many unrelated servers,
          which show what it costs that the nodes share this machine
segments  one search spread over 1, 2, 4 and 8 query nodes
reports   TPC-H on one server, through a follower, and over 2, 4 and 8 query nodes; fails if an answer differs
faults    the spread search while query nodes are killed, frozen and added; with QUIVER_S3_SERVER set, over a bucket that hangs at times, too

Needs `ss` (Debian: iproute2). Prints Markdown tables. "Of 1/n" is 1.0 if the busiest of n nodes does an n-th of the work of one node.
That one node is a second cluster, which takes turns with the first: this machine's speed drifts by more than the differences that are measured.
"""

import argparse
import concurrent.futures
import contextlib
import os
import pathlib
import random
import re
import signal
import statistics
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from functools import partial

import pgbench
import psycopg
import tpch
import wire
from datasets import WordNet
from harness import nodes, servers

HERE = pathlib.Path(__file__).parent
COUNTS = [1, 2, 4, 8]
SESSIONS, STATEMENTS = 16, 1_000
SHARDS, TURNS = 32, 5
# WordNet's vectors and graphs take more than three times as much.
SMALL = ["--memory-limit", "64MB"]
SEARCH = "SELECT id FROM words ORDER BY embedding <-> %b LIMIT 10"
FAULT_SECONDS = 30


def usage(node: nodes.Node) -> tuple[float, int]:
    """The processor seconds that a node has used, and the bytes that its sockets have received."""
    assert node.process is not None
    pid = node.process.pid
    # Linux's number for the clock of another process, as clock_getcpuclockid(3) makes it.
    seconds = time.clock_gettime(~pid << 3 | 2)
    sockets = subprocess.run(["ss", "-HtinpO"], check=True, capture_output=True, text=True).stdout.splitlines()
    own = "".join(line for line in sockets if f"pid={pid}," in line)
    return seconds, sum(map(int, re.findall(r"bytes_received:(\d+)", own)))


def mapped_bytes(node: nodes.Node) -> int:
    """The bytes of the store's files that a node has read into its address space since it started."""
    assert node.process is not None
    maps = pathlib.Path(f"/proc/{node.process.pid}/smaps").read_text()
    return sum(int(kb) << 10 for kb in re.findall(r"/store/.*\n(?:.*\n)*?Rss: +(\d+)", maps))


def costs(measured: list[nodes.Node], count: int, work: Callable[[], object]) -> list[tuple[float, float]]:
    """Microseconds and bytes on each node for one of the `count` statements of `work`."""
    before = [usage(node) for node in measured]
    work()
    after = [usage(node) for node in measured]
    return [((a[0] - b[0]) * 1e6 / count, (a[1] - b[1]) / count) for a, b in zip(after, before, strict=True)]


def row(*cells: object) -> None:
    print("|", " | ".join(map(str, cells)), "|", flush=True)


def head(*cells: str) -> None:
    print()
    row(*cells)
    print("|---" * len(cells) + "|")


def run_sessions(places: list[nodes.Node], script: pathlib.Path, at_once: int) -> None:
    """Runs the sessions on each replica, `at_once` replicas at a time. One at a time has the processors that a single server has."""

    def on(node: nodes.Node) -> None:
        options = ["-n", "-M", "prepared", "-c", str(SESSIONS // at_once), "-t", str(STATEMENTS)]
        settings = "-c quiver.busy_poll_us=0"
        pgbench.call(servers.Server(node.host, node.sql), *options, "-f", str(script), settings=settings)

    with concurrent.futures.ThreadPoolExecutor(at_once) as pool:
        list(pool.map(on, places))


@contextlib.contextmanager
def small_table(program: str, data: WordNet, folder: pathlib.Path) -> Iterator[nodes.Cluster]:
    """One replica with 20,000 rows."""
    with nodes.cluster(program, str(folder), 1) as cluster:
        first = servers.Server("127.0.0.1", cluster.nodes[1].sql)
        with contextlib.closing(wire.connect(first.url())) as connection:
            wire.load(connection, wire.copied(data)[:40])
        pgbench.table_of_queries(first, data)
        yield cluster


def busiest_cost(places: list[nodes.Node], script: pathlib.Path, is_at_once: bool) -> float:
    """Microseconds on the busiest node for one statement of all of them."""
    at_once = len(places) if is_at_once else 1
    work = partial(run_sessions, places, script, at_once)
    return max(costs(places, SESSIONS * STATEMENTS * len(places) // at_once, work))[0]


def replicas(program: str, data: WordNet, folder: pathlib.Path) -> None:
    by_key = "\\set id random(0, 19999)\nSELECT gloss FROM words WHERE id = :id;\n"
    scripts = {"look-up by key": by_key, "search": pgbench.from_table(data)[0]}
    head("replicas", "statement", "load", "one replica, µs", "busiest, µs", "of 1/n", "unrelated servers, of 1/n")
    script = folder / "script"
    with contextlib.ExitStack() as running:
        many = running.enter_context(small_table(program, data, folder / "many"))
        unrelated: list[nodes.Node] = []
        for count in COUNTS[1:]:
            for number in range(len(many.nodes) + 1, count + 1):
                many.start(number)
            for number in range(len(unrelated), count):
                unrelated += running.enter_context(small_table(program, data, folder / f"alone{number}")).running()
            many.wait_for("all have caught up", partial(is_whole, many, count))
            measured = [unrelated[:1], many.running(), unrelated]
            for name, text in scripts.items():
                script.write_text(text)
                for places in measured[1:]:
                    run_sessions(places, script, count)
                for load in ["at once", "in turn"]:
                    turns = []
                    for _ in range(3):
                        alone, busiest, apart = (busiest_cost(it, script, load == "at once") for it in measured)
                        turns.append((alone, busiest, alone / count / busiest, alone / count / apart))
                    alone, busiest, *shares = map(statistics.median, zip(*turns, strict=True))
                    row(count, name, load, f"{alone:.0f}", f"{busiest:.1f}", *(f"{it:.2f}" for it in shares))


def is_whole(cluster: nodes.Cluster, count: int) -> bool:
    states = cluster.states().values()
    return len(states) == count and all(alive and lag == 0 and missing == 0 for *_, alive, lag, missing in states)


@contextlib.contextmanager
def large_table(program: str, data: WordNet, folder: pathlib.Path, store: str) -> Iterator[nodes.Cluster]:
    """One replica with little memory, and WordNet in a segment for each shard."""
    with nodes.cluster(program, str(folder), 1, options=["--object-store", store]) as cluster:
        with contextlib.closing(wire.connect(cluster.conninfo())) as connection:
            connection.execute(f"{wire.TABLE} WITH (shards = {SHARDS})")
            wire.copy(connection, wire.copied(data))
            connection.execute("VACUUM words")
            connection.execute(wire.INDEX)
        cluster.terminate(1)
        cluster.options += SMALL
        cluster.start(1)
        cluster.wait_for("it serves again", cluster.connect)
        yield cluster


def searches(connection: psycopg.Connection, data: WordNet) -> list[tuple[list[int], float]]:
    """The ids that each query finds, and its seconds."""
    found = []
    for query in data.queries:
        begun = time.perf_counter()
        ids = [id for (id,) in connection.execute(SEARCH, [wire.Vector(query)])]
        found.append((ids, time.perf_counter() - begun))
    return found


def recall(found: list[tuple[list[int], float]], data: WordNet) -> str:
    truths = [set(truth[:10].tolist()) for truth in data.truth]
    return f"{statistics.mean(len(truths[at % len(truths)] & set(it[0])) / 10 for at, it in enumerate(found)):.4f}"


def segments(program: str, data: WordNet, folder: pathlib.Path) -> None:
    of_nodes = ["busiest, µs", "of 1/n", "all of them, µs", "request, bytes", "files read, MB"]
    head("query nodes", *of_nodes, "gateway, µs", "answers, bytes", "median, ms", "recall")
    with (
        large_table(program, data, folder / "one", f"file://{folder}/one/store") as one,
        large_table(program, data, folder / "many", f"file://{folder}/many/store") as cluster,
    ):
        connection, to_one = wire.connect(cluster.conninfo()), wire.connect(one.conninfo())
        for session in [connection, to_one]:
            session.execute("SET quiver.busy_poll_us = 0")
        replace_query_nodes(one, 1)
        searches(to_one, data)
        for count in [0, *COUNTS]:
            replace_query_nodes(cluster, count)
            searches(connection, data)
            found = searches(connection, data)
            measured, turns, of_one = [cluster.nodes[1], *query_nodes(cluster)], [], []
            for _ in range(TURNS if count else 1):
                turns.append(costs(measured, len(data.queries), partial(searches, connection, data)))
                of_one += costs(query_nodes(one), len(data.queries), partial(searches, to_one, data))
            gateway, *others = (statistics.median_low(own) for own in zip(*turns, strict=True))
            shares = [""] * len(of_nodes)
            if others:
                (busiest, request), files = max(others), max(map(mapped_bytes, measured[1:]))
                pairs = zip(of_one, turns, strict=True)
                share = statistics.median(alone / count / max(turn[1:])[0] for (alone, _), turn in pairs)
                shares = [f"{busiest:.0f}", f"{share:.2f}", f"{sum(it[0] for it in others):.0f}"]
                shares += [f"{request:.0f}", f"{files / 1e6:.0f}"]
            median = statistics.median(seconds for _, seconds in found) * 1e3
            row(count, *shares, *(f"{it:.0f}" for it in gateway), f"{median:.2f}", recall(found, data))


def query_nodes(cluster: nodes.Cluster) -> list[nodes.Node]:
    return [node for node in cluster.stateless.values() if node.process]


def replace_query_nodes(cluster: nodes.Cluster, count: int) -> None:
    for node in query_nodes(cluster):
        cluster.terminate(node.number)
    first = max(cluster.stateless, default=10) + 1
    cluster.add_stateless("query", *range(first, first + count))


def reports(program: str, _: WordNet, folder: pathlib.Path, scale: float) -> None:
    tpch.generate(folder, scale)
    with nodes.cluster(
        program, str(folder / "nodes"), 2, options=["--object-store", f"file://{folder}/store"]
    ) as cluster:
        leader = wire.connect(cluster.conninfo(cluster.leader()))
        tpch.load(leader, folder, SHARDS)
        expected = [leader.execute(query).fetchall() for query in tpch.QUERIES]

        def check(connection: psycopg.Connection) -> None:
            differing = [
                at + 1 for at, it in enumerate(tpch.QUERIES) if connection.execute(it).fetchall() != expected[at]
            ]
            assert not differing, f"other answers to TPC-H {differing}"

        check(wire.connect(cluster.conninfo(3 - cluster.leader())))
        leader.execute("SET quiver.spread_scans = on")
        costs_of = ["{}: busiest, ms", "all query nodes, ms", "gateway, ms"]
        head("query nodes", "queries spread", *(it.format(work) for work in ["all 22", "query 1"] for it in costs_of))
        for count in [0, *COUNTS]:
            replace_query_nodes(cluster, count)
            check(leader)
            spread = sum("Spread" in str(leader.execute(f"EXPLAIN {query}").fetchall()) for query in tpch.QUERIES)
            measured, cells = [cluster.nodes[cluster.leader()], *query_nodes(cluster)], []
            works: list[Callable[[], object]] = [partial(check, leader), partial(leader.execute, tpch.QUERIES[0])]
            for work in works:
                gateway, *others = (micros / 1e3 for micros, _ in costs(measured, 1, work))
                cells += [f"{total(others):.0f}" if others else "" for total in (max, sum)] + [f"{gateway:.0f}"]
            row(count, spread, *cells)


def hurt(cluster: nodes.Cluster, store: int | None, is_over: threading.Event) -> int:
    """Kills or freezes a query node each second, and starts one with an empty cache for each that was killed."""
    chance, faults = random.Random(1), 0
    while not is_over.wait(0.5):
        faults += 1
        victim = chance.choice([number for number, node in cluster.stateless.items() if node.process])
        if faults % 3 == 0:
            cluster.signal(victim, signal.SIGSTOP)
            time.sleep(0.5)
            cluster.signal(victim, signal.SIGCONT)
            continue
        cluster.kill(victim)
        cluster.add_stateless("query", max(cluster.stateless) + 1)
        if faults % 4 == 1 and store:
            os.kill(store, signal.SIGSTOP)
            time.sleep(0.5)
            os.kill(store, signal.SIGCONT)
    return faults


def faults(program: str, data: WordNet, folder: pathlib.Path) -> None:
    head("store", "faults", "searches", "short", "recall", "on one server", "median, ms", "99 %, ms", "longest, ms")
    with contextlib.ExitStack() as stack:
        stores: dict[str, tuple[str, int | None]] = {"folder": (f"file://{folder}/store", None)}
        if binary := os.environ.get("QUIVER_S3_SERVER"):
            server, environment = stack.enter_context(servers.s3(binary, folder))
            os.environ.update(environment)
            stores["S3"] = ("s3://bucket/prefix", server.pid)
        for name, (url, pid) in stores.items():
            with large_table(program, data, folder / name, url) as cluster:
                connection = wire.connect(cluster.conninfo())
                alone = recall(searches(connection, data), data)
                cluster.add_stateless("query", 11, 12, 13, 14)
                searches(connection, data)
                is_over, found = threading.Event(), []
                threading.Timer(FAULT_SECONDS, is_over.set).start()
                with concurrent.futures.ThreadPoolExecutor(1) as pool:
                    hurting = pool.submit(hurt, cluster, pid, is_over)
                    while not is_over.is_set():
                        found += searches(connection, data)
                times = sorted(seconds * 1e3 for _, seconds in found)
                figures = (f"{times[int(share * (len(times) - 1))]:.1f}" for share in [0.5, 0.99, 1])
                short = sum(len(set(ids)) < 10 for ids, _ in found)
                row(name, hurting.result(), len(found), short, recall(found, data), alone, *figures)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", help="a quiver binary")
    parser.add_argument("--only", choices=["replicas", "segments", "reports", "faults"])
    parser.add_argument("--scale", type=float, default=tpch.SCALE, help="the scale factor of TPC-H")
    parser.add_argument("--data", type=pathlib.Path, default=HERE.parent.parent / "shared/data/wordnet")
    arguments = parser.parse_args()
    data = WordNet(arguments.data)
    parts: dict[str, Callable[[str, WordNet, pathlib.Path], None]] = {
        "replicas": replicas,
        "segments": segments,
        "reports": partial(reports, scale=arguments.scale),
        "faults": faults,
    }
    for name, part in parts.items():
        if arguments.only in (None, name):
            with tempfile.TemporaryDirectory() as folder:
                part(arguments.program, data, pathlib.Path(folder))


if __name__ == "__main__":
    main()
