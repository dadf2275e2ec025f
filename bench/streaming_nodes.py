"""What each node pays for batches of vectors, with and without streaming nodes. All nodes share this machine, so it measures their CPU time.

    target/bench/bin/python bench/streaming_nodes.py PROGRAM [--rows COUNT] [--baseline PROGRAM]

Three replicas and four data nodes use a bucket with a latency of 30 ms. Four clients write batches of 1,000 rows of 768 dimensions, first through
a follower without the bypass, and then through four streaming nodes. The figures include the merges, a VACUUM and the deletion of its
garbage. That of a follower also includes the time until it has downloaded the result.
Needs `ss` (Debian: iproute2). Exits with 1 if any node then takes more than a third of the first leader's time, or
if the leader receives more than 300 bytes a row from other nodes.
"""

import argparse
import concurrent.futures
import contextlib
import pathlib
import re
import struct
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator
from functools import partial

import numpy as np
import psycopg
from harness import nodes, throttled_s3
from scale import head, row, usage

DIM, BATCH, LATENCY, PATIENCE = 768, 1_000, 0.03, 120
STREAMING, DATA = [4, 5, 6, 7], [11, 12, 13, 14]
SHARE_MAX, BYTES_MAX = 1 / 3, 300
VECTORS = [
    struct.pack(">hh", DIM, 0) + it.tobytes() for it in np.random.default_rng(1).random((BATCH, DIM)).astype(">f4")
]

Write = Callable[[psycopg.Connection, range], None]


def copy(db: psycopg.Connection, ids: range) -> None:
    rows = (struct.pack(">hiqi", 2, 8, id, len(vector)) + vector for id, vector in zip(ids, VECTORS, strict=True))
    with db.cursor().copy("COPY t FROM STDIN (FORMAT binary)") as stream:
        stream.write(b"PGCOPY\n\xff\r\n\0" + bytes(8) + b"".join(rows) + b"\xff\xff")


def insert(db: psycopg.Connection, ids: range, name: bytes = b"insert") -> None:
    values = [it for id, vector in zip(ids, VECTORS, strict=True) for it in (struct.pack(">q", id), vector)]
    result = db.pgconn.exec_prepared(name, values, [1] * len(values))
    assert result.status == psycopg.pq.ExecStatus.COMMAND_OK, result.error_message


def prepared(cluster: nodes.Cluster, number: int) -> psycopg.Connection:
    db = cluster.connect_follower(number)
    statement = f"INSERT INTO t VALUES {','.join(f'(${2 * at + 1}, ${2 * at + 2})' for at in range(BATCH))}"
    db.pgconn.prepare(b"insert", statement.encode())
    db.pgconn.prepare(b"upsert", f"{statement} ON CONFLICT (id) DO UPDATE SET v = excluded.v".encode())
    return db


def received_from_nodes(node: nodes.Node, bucket: throttled_s3.Bucket) -> int:
    """The bytes that a node's open connections have received, except those to the bucket."""
    assert node.process is not None
    sockets = subprocess.run(["ss", "-HtinpO"], check=True, capture_output=True, text=True).stdout.splitlines()
    own = [it for it in sockets if f"pid={node.process.pid}," in it and f":{bucket.server_port} " not in it]
    return sum(map(int, re.findall(r"bytes_received:(\d+)", "".join(own))))


def segments_of(paths: Iterable[str | pathlib.Path]) -> set[str]:
    return {path.parent.name for path in map(pathlib.Path, paths) if path.suffix == ".parquet"}


def has_cached(node: nodes.Node, segments: set[str]) -> bool:
    return segments <= segments_of(nodes.file_sizes(node.folder / "data" / "cache"))


@contextlib.contextmanager
def started(program: str, is_streaming: bool, bypass: list[str]) -> Iterator[tuple[nodes.Cluster, throttled_s3.Bucket]]:
    with tempfile.TemporaryDirectory() as folder, throttled_s3.bucket(pathlib.Path(folder, "s3")) as bucket:
        bucket.latency, options = LATENCY, ["--object-store", "s3://bucket/data", "--memory-limit", "768MB", *bypass]
        with nodes.cluster(program, folder, options=options, environment=bucket.environment) as cluster:
            cluster.add_stateless("data", *DATA)
            for number in STREAMING if is_streaming else []:
                cluster.start(number, "--role", "streaming")
            yield cluster, bucket


def measure(cluster: nodes.Cluster, bucket: throttled_s3.Bucket, write: Write, rows: int) -> dict[str, float]:
    """The microseconds a row on the busiest node of each role, and the bytes a row that the leader has received."""
    leader = cluster.leader()
    followers = [number for number in [1, 2, 3] if number != leader]
    gateways = STREAMING if STREAMING[0] in cluster.nodes else followers[:1] * len(STREAMING)
    roles = {"leader": [leader], "gateway": gateways, "follower": followers[1:], "data": DATA}
    everyone, sessions = cluster.nodes | cluster.stateless, [prepared(cluster, number) for number in gateways]

    def load(client: int) -> None:
        for first in range(client * BATCH, rows, len(sessions) * BATCH):
            write(sessions[client], range(first, first + BATCH))

    before = {number: usage(node)[0] for number, node in everyone.items()}
    received = received_from_nodes(everyone[leader], bucket)
    with concurrent.futures.ThreadPoolExecutor(len(sessions)) as pool:
        list(pool.map(load, range(len(sessions))))
    received = received_from_nodes(everyone[leader], bucket) - received
    cluster.execute("VACUUM t")
    live = {str(segment) for (segment,) in cluster.execute("SELECT segment FROM quiver.segments")}
    cluster.wait_for("garbage collection", lambda: segments_of(bucket.stored()) == live, PATIENCE)
    spent = {number: (usage(node)[0] - before[number]) * 1e6 / rows for number, node in everyone.items()}
    for number in roles["follower"]:
        cluster.wait_for("the follower's downloads", partial(has_cached, everyone[number], live), PATIENCE)
        spent[number] = (usage(everyone[number])[0] - before[number]) * 1e6 / rows
    assert cluster.leader() == leader and cluster.execute("SELECT count(*) FROM t") == [(rows,)]
    return {role: max(spent[it] for it in numbers) for role, numbers in roles.items()} | {"bytes": received / rows}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", help="a quiver binary")
    parser.add_argument("--rows", type=int, default=80_000)
    parser.add_argument("--baseline", help="a release without the bypass, in place of PROGRAM with --bypass-size off")
    given = parser.parse_args()
    writes: dict[str, Write] = {"COPY": copy, "INSERT": insert, "upsert": partial(insert, name=b"upsert")}
    head(
        "write",
        "through",
        "leader, µs",
        "gateway, µs",
        "follower, µs",
        "data node, µs",
        "to the leader, bytes",
        "busiest, of the first leader",
    )
    baseline, is_met = dict[str, float](), True
    for is_streaming in [False, True]:
        program = given.program if is_streaming else given.baseline or given.program
        bypass = [] if is_streaming or given.baseline else ["--bypass-size", "off"]
        with started(program, is_streaming, bypass) as (cluster, bucket):
            for name, write in writes.items():
                if name != "upsert":
                    cluster.execute(f"DROP TABLE IF EXISTS t; CREATE TABLE t (id bigint PRIMARY KEY, v vector({DIM}))")
                costs = measure(cluster, bucket, write, given.rows)
                busiest = max(cost for role, cost in costs.items() if role != "bytes")
                share = busiest / baseline.setdefault(name, costs["leader"])
                cells = [f"{it:.0f}" for it in costs.values()]
                row(name, "streaming nodes" if is_streaming else "a follower", *cells, f"{share:.2f}")
                is_met &= not is_streaming or share <= SHARE_MAX and costs["bytes"] <= BYTES_MAX
    sys.exit(int(not is_met))


if __name__ == "__main__":
    main()
