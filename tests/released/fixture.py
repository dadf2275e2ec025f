"""Data folders that released versions wrote, opened by another one.

    fixture.py check PROGRAM [VERSION…]   says of each folder whether everything is in it; ends with 0 if so
    fixture.py make PROGRAM VERSION       writes the folders of a release by its own program, once

Each folder is opened, written to, and opened again; a backup is restored first. Needs Python 3.11 with psycopg 3.
"""

import argparse
import contextlib
import fcntl
import functools
import json
import pathlib
import signal
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Iterator

from harness import contents, nodes, servers
from harness.released import ARCHIVES, unpack, versions, with_backup, with_cluster

FOLDERS = ["stopped", "killed"]
BACKUP = "backup"
CLUSTER = [
    "CREATE TABLE t (id bigint PRIMARY KEY, v vector(4), s text)",
    "CREATE INDEX ON t USING hnsw (v vector_l2_ops)",
    """INSERT INTO t SELECT g, ARRAY[g % 7, g % 11, g % 13, g]::real[]::vector, 'row ' || g
        FROM generate_series(1, 5000) g""",
    "VACUUM t",
    "DELETE FROM t WHERE id % 5 = 0",
    "INSERT INTO t SELECT g, '[1,2,3,4]', 'late' FROM generate_series(6001, 6100) g",
]
CLUSTER_ANSWER = (4100, 10_605_050, 6001)


def differences(program: str, version: str, name: str) -> list[str]:
    """What is not in a folder as the version that wrote it had it."""
    expected = json.loads((ARCHIVES / version / "expected.json").read_text())
    wrong = []
    with tempfile.TemporaryDirectory(prefix="released-") as scratch, started(program, scratch) as cluster:
        folder = cluster.node(1).folder
        unpack(ARCHIVES / version / f"{name}.tar.xz", folder)
        if name == BACKUP:
            subprocess.run([program, "restore", folder / BACKUP, "--data-dir", folder / "data"], check=True)
        for turn in ["opened", "written to and opened again"]:
            cluster.start(1)
            cluster.wait_for("a server", lambda: cluster.connect(1))
            found = contents.answers(cluster.connect, expected)
            wrong += [
                f"{turn}, {question}: {str(found[question])[:200]} instead of {str(answer)[:200]}"
                for question, answer in expected.items()
                if found[question] != answer
            ]
            with cluster.connect() as connection:
                connection.execute("INSERT INTO app.docs (tenant, title, price) VALUES (1, 'new', 1)")
                connection.execute("DELETE FROM app.docs WHERE title = 'new'")
                connection.execute("VACUUM FULL app.docs")
            cluster.terminate(1)
    return wrong


def differences_of_cluster(program: str, version: str) -> list[str]:
    """Of nodes that ended together: whether each has every row, and two of them take new ones."""
    wrong = []
    with (
        released_addresses(),
        tempfile.TemporaryDirectory(prefix="released-") as scratch,
        started(program, scratch) as cluster,
    ):
        unpack(ARCHIVES / version / "cluster.tar.xz", cluster.folder)
        place_members(cluster)
        for number, node in cluster.nodes.items():
            (cluster.folder / f"n{number}").rename(node.folder / "data")
        start_members(cluster)
        for number in cluster.nodes:
            with cluster.connect(number) as connection:
                found = connection.execute("SELECT count(*), sum(id)::bigint FROM t").fetchone()
                nearest = connection.execute("SELECT id FROM t ORDER BY v <-> '[1,2,3,4]', id LIMIT 1").fetchone()
            if (answer := (*(found or ()), *(nearest or ()))) != CLUSTER_ANSWER:
                wrong.append(f"node {number} has {answer} instead of {CLUSTER_ANSWER}")
        cluster.kill(1)
        row = "INSERT INTO t VALUES (7000, '[0,0,0,0]', 'after') ON CONFLICT DO NOTHING"
        cluster.wait_for("two of three take rows", lambda: cluster.connect(2).execute(row))
    return wrong


@contextlib.contextmanager
def started(program: str, scratch: str) -> Iterator[nodes.Cluster]:
    """Nodes that end with the block."""
    cluster = nodes.Cluster(program, scratch)
    try:
        yield cluster
    finally:
        cluster.stop()


@contextlib.contextmanager
def released_addresses() -> Iterator[None]:
    """One test at a time can have the addresses that the folders name."""
    with open(pathlib.Path(tempfile.gettempdir()) / "quiver-released-cluster.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def place_members(cluster: nodes.Cluster) -> None:
    """Three nodes, at the addresses that the folders name."""
    for number in [1, 2, 3]:
        folder = cluster.folder / str(number)
        folder.mkdir()
        sql, http = servers.free_port(), servers.free_port()
        cluster.nodes[number] = nodes.Node(number, f"127.0.7.{number}", sql, http, 7433, folder)


def start_members(cluster: nodes.Cluster) -> None:
    for number in cluster.nodes:
        cluster.start(number)
    for number in cluster.nodes:
        cluster.wait_for(f"node {number}", functools.partial(cluster.connect, number))


def make(program: str, version: str) -> None:
    target = ARCHIVES / version
    target.mkdir(exist_ok=True)
    for name in FOLDERS:
        with tempfile.TemporaryDirectory(prefix="released-") as scratch, started(program, scratch) as cluster:
            cluster.start(1)
            cluster.wait_for("a server", lambda: cluster.connect(1))
            with cluster.connect() as connection:
                contents.fill(connection)
                contents.fill_more(connection)
                contents.fill_latest(connection)
            expected = contents.answers(cluster.connect)
            for refused, (_, state) in contents.REFUSED.items():
                assert expected[refused] == state, f"{refused} is {expected[refused]}"
            if name == "stopped":
                backup = pathlib.Path(scratch) / BACKUP
                with cluster.connect() as connection:
                    connection.execute(f"BACKUP TO '{backup}'")
                with tarfile.open(target / f"{BACKUP}.tar.xz", "w:xz") as tar:
                    tar.add(backup, BACKUP)
            (cluster.terminate if name == "stopped" else cluster.kill)(1)
            with tarfile.open(target / f"{name}.tar.xz", "w:xz") as tar:
                tar.add(cluster.node(1).folder / "data", "data")
    (target / "expected.json").write_text(json.dumps(expected, indent=0, ensure_ascii=False) + "\n")
    with released_addresses(), tempfile.TemporaryDirectory(prefix="released-") as scratch:
        with started(program, scratch) as cluster:
            place_members(cluster)
            start_members(cluster)
            with cluster.connect() as connection:
                for statement in CLUSTER:
                    connection.execute(statement)
            # The followers get the segments.
            cluster.wait_whole(3)
            time.sleep(3)
            # The nodes are stopped, because a copy of the directory of a killed node counts as an older copy.
            for number in cluster.nodes:
                cluster.signal(number, signal.SIGTERM)
            for number in cluster.nodes:
                cluster.wait_ended(number)
        with tarfile.open(target / "cluster.tar.xz", "w:xz") as tar:
            for number in cluster.nodes:
                tar.add(cluster.nodes[number].folder / "data", f"n{number}")


def check(program: str, wanted: list[str]) -> bool:
    """Prints a line for each folder; whether all are whole."""
    found = {f"{version} {name}": differences(program, version, name) for version in wanted for name in FOLDERS}
    found |= {
        f"{version} {BACKUP}": differences(program, version, BACKUP) for version in with_backup() if version in wanted
    }
    found |= {
        f"{version} cluster": differences_of_cluster(program, version)
        for version in with_cluster()
        if version in wanted
    }
    for folder, wrong in found.items():
        print(f"{folder}: {'; '.join(wrong) or 'as it was'}")
    return not any(found.values())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("command", choices=["check", "make"])
    parser.add_argument("program", help="a quiver binary")
    parser.add_argument("versions", nargs="*", help="commits of releases")
    arguments = parser.parse_args()
    if arguments.command == "check":
        sys.exit(not check(arguments.program, arguments.versions or versions()))
    if len(arguments.versions) != 1:
        parser.error("name the version that the program is")
    make(arguments.program, arguments.versions[0])


if __name__ == "__main__":
    main()
