"""What a cluster costs: one server alone, a cluster of one, and three nodes on this machine, asked through the leader and a follower.

    target/bench/bin/python bench/cluster.py PROGRAM [--writes N] [--beside EARLIER]

With `--writes` another client inserts N rows a second meanwhile: each revokes the read leases of followers. `--beside` adds a cluster of three of
another program. The servers take turns. Prints the median of each speed (statements a second) and what it is to the first one's.
"""

import argparse
import contextlib
import pathlib
import statistics
import tempfile
import threading
from collections.abc import Callable

import pgbench
import wire
from datasets import WordNet
from harness import nodes, servers

HERE = pathlib.Path(__file__).parent
SECONDS, TURNS = 1.0, 5
# Pieces of 500 rows.
PIECES = 40
INSERT = "INSERT INTO written (note) VALUES ('a note');\n"


def speeds(server: servers.Server, data: WordNet, seconds: float = SECONDS) -> dict[str, Callable[[], float]]:
    """Names and what measures them."""
    by_key = [f"\\set id random(0, {PIECES * 500 - 1})\nSELECT gloss FROM words WHERE id = :id;\n"]

    def run(scripts: list[str], clients: int) -> Callable[[], float]:
        return lambda: pgbench.run(server, scripts, "prepared", clients, seconds)["qps"]

    scripts = {
        "SELECT 1": ["SELECT 1;\n"],
        "look-up by key": by_key,
        "search": pgbench.from_table(data),
        "INSERT of a row": [INSERT],
    }
    return {
        f"{name}, {clients} clients": run(script, clients) for name, script in scripts.items() for clients in [1, 8]
    }


def prepare(server: servers.Server, data: WordNet) -> None:
    with contextlib.closing(wire.connect(server.url())) as connection:
        wire.load(connection, wire.copied(data)[:PIECES])
        connection.execute("CREATE TABLE written (id bigserial PRIMARY KEY, note text)")
    pgbench.table_of_queries(server, data)


def write(server: servers.Server, rate: float, is_over: threading.Event) -> None:
    with contextlib.closing(wire.connect(server.url())) as connection:
        while not is_over.wait(1 / rate):
            connection.execute(INSERT)


def three_nodes(
    running: contextlib.ExitStack, program: str, data: WordNet, writes: float | None
) -> list[servers.Server]:
    """The leader and a follower of a new cluster."""
    folder = running.enter_context(tempfile.TemporaryDirectory())
    three = running.enter_context(nodes.cluster(program, folder))
    leader = three.leader()
    follower = next(number for number in three.nodes if number != leader)
    through = [servers.Server("127.0.0.1", three.nodes[number].sql) for number in [leader, follower]]
    prepare(through[0], data)
    three.wait_whole(3)
    if writes:
        is_over = threading.Event()
        writer = threading.Thread(target=write, args=(through[0], writes, is_over))
        writer.start()
        running.callback(writer.join)
        running.callback(is_over.set)
    return through


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", help="a quiver binary")
    parser.add_argument("--data", type=pathlib.Path, default=HERE.parent.parent / "shared/data/wordnet")
    parser.add_argument("--writes", type=float, help="rows a second that are inserted into the cluster of three")
    parser.add_argument("--beside", help="another quiver binary, whose cluster of three is measured, too")
    arguments = parser.parse_args()
    data = WordNet(arguments.data)
    with contextlib.ExitStack() as running:
        alone = running.enter_context(servers.quiver(arguments.program, has_nodes=False))
        one = running.enter_context(servers.quiver(arguments.program))
        for server in [alone, one]:
            prepare(server, data)
        measured, titles = [alone, one], ["of one", "leader of three", "follower"]
        measured += three_nodes(running, arguments.program, data, arguments.writes)
        if arguments.beside:
            measured += three_nodes(running, arguments.beside, data, arguments.writes)
            titles += ["other leader", "other follower"]
        places = [speeds(server, data) for server in measured]
        print(f"{'':28}{'alone':>10}", *(f"{title:>16}" for title in titles))
        for name in places[0]:
            turns = [[place[name]() for place in places] for _ in range(TURNS)]
            middles = [statistics.median(speed) for speed in zip(*turns, strict=True)]
            print(
                f"{name:28}{middles[0]:10,.0f}",
                *(f"{it:9,.0f} ({it / middles[0]:.2f})" for it in middles[1:]),
                flush=True,
            )


if __name__ == "__main__":
    main()
