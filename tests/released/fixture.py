"""Data folders that released versions wrote, opened by another one.

    fixture.py check PROGRAM [VERSION…]   says of each folder whether everything is in it; ends with 0 if so
    fixture.py make PROGRAM VERSION       writes the folders of a release by its own program, once

Each folder is opened, written to, and opened again; a backup is restored first. Needs Python 3.11 with psycopg 3.
QUIVER_S3_SERVER names the binary built from tests/s3-server, which serves the buckets.
"""

import argparse
import contextlib
import fcntl
import functools
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Iterator
from unittest import mock

import cold_tables
import psycopg
import shop
from harness import contents, nodes, released, servers
from harness.released import ARCHIVES, unpack, versions, with_backup, with_bucket, with_cluster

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
CLUSTER_ANSWERS = {
    "SELECT count(*), sum(id) FROM t WHERE id < 7000": ["4100|10605050"],
    "SELECT id FROM t ORDER BY v <-> '[1,2,3,4]', id LIMIT 1": ["6001"],
}
# Clusters have this clone since 5e06989.
CLUSTER_CLONE = f"""
ALTER DATABASE quiver SET quiver.history_retention = '{shop.HISTORY_DAYS}d'
CREATE TABLE twin CLONE t
DELETE FROM twin WHERE id = 1
CREATE ROLE ann
GRANT SELECT ON twin TO ann
ALTER TABLE twin ENABLE ROW LEVEL SECURITY
CREATE POLICY early ON twin USING (id <= 5000)
"""
CLUSTER_CLONE_ANSWERS = {"SET ROLE ann; SELECT count(*), sum(id) FROM twin": ["3999|9999999"]}
# The roles of `contents` need these since 5e06989. Up to 2da26a9, a role could use every table without a grant.
GRANTS = """
GRANT CREATE ON SCHEMA public TO writer
GRANT USAGE ON SCHEMA app TO reader, writer
GRANT SELECT ON app.docs TO reader
GRANT SELECT ON app.cheap TO writer
GRANT SELECT, UPDATE ON notes TO reader
"""
STORE, ARCHIVE = ["--object-store", "s3://bucket/data"], "s3://bucket/archive"
DAY = 86400


def has_shop(version: str) -> bool:
    return "history" in released.expected(version)


def connect(cluster: nodes.Cluster, database: str) -> psycopg.Connection:
    return psycopg.connect(cluster.conninfo(), dbname=database, autocommit=True)


def start(cluster: nodes.Cluster, *options: str, number: int = 1) -> None:
    """Starts a node on its own, and waits until it accepts connections."""
    cluster.start(number, *options, joins=False)
    cluster.wait_for("a server", lambda: cluster.connect(number))


def set_clock(cluster: nodes.Cluster, version: str, days: int = 1, number: int = 1) -> None:
    """Sets a node's clock to some days after the release, so that the history in its data does not expire as the archives age."""
    with tarfile.open(ARCHIVES / version / "stopped.tar.xz") as tar:
        written = next(iter(tar)).mtime
    cluster.set_clock(number, int(written + days * DAY - time.time()))


def compare(cluster: nodes.Cluster, expected: dict[str, object], turn: str) -> list[str]:
    """A line for each answer of the running server that is not the expected one."""
    found = contents.answers(cluster.connect, expected)
    if "history" in expected:
        found |= shop.answers(functools.partial(connect, cluster))
    return [
        f"{turn}, {question}: {str(found[question])[:200]} instead of {str(answer)[:200]}"
        for question, answer in expected.items()
        if found[question] != answer
    ]


def differences(program: str, version: str, name: str) -> list[str]:
    """What is not in a folder as the version that wrote it had it."""
    expected = released.expected(version)
    with tempfile.TemporaryDirectory(prefix="released-") as scratch, started(program, scratch) as cluster:
        folder = cluster.node(1).folder
        unpack(ARCHIVES / version / f"{name}.tar.xz", folder)
        if name == BACKUP:
            subprocess.run([program, "restore", folder / BACKUP, "--data-dir", folder / "data"], check=True)
        set_clock(cluster, version)
        start(cluster)
        wrong = compare(cluster, expected, "opened")
        with cluster.connect() as connection:
            connection.execute("INSERT INTO app.docs (tenant, title, price) VALUES (1, 'new', 1)")
            connection.execute("DELETE FROM app.docs WHERE title = 'new'")
            connection.execute("VACUUM FULL app.docs")
        if has_shop(version):
            # The clones in `past` still need the objects that this replaces.
            with connect(cluster, "shop") as connection:
                connection.execute("VACUUM FULL")
        cluster.terminate(1)
        start(cluster)
        wrong += compare(cluster, expected, "written to and opened again")
        cluster.terminate(1)
        if has_shop(version) and name == "stopped":
            set_clock(cluster, version, days=shop.HISTORY_DAYS + 1)
            start(cluster)
            wrong += compare(cluster, expected | {"history": "72000"}, "opened after its history has expired")
    return wrong


def differences_of_cluster(program: str, version: str) -> list[str]:
    """Of nodes that ended together: whether each has every row, two of them take new ones, and the third catches up."""
    expected = CLUSTER_ANSWERS | (CLUSTER_CLONE_ANSWERS if has_shop(version) else {})

    def compare_nodes(turn: str) -> Iterator[str]:
        for number in cluster.nodes:
            with cluster.connect(number) as connection:
                for query, rows in expected.items():
                    if (found := shop.answer(connection, query)) != rows:
                        yield f"{turn}, node {number}, {query}: {found} instead of {rows}"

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
        wrong = list(compare_nodes("opened"))
        cluster.kill(1)
        row = "INSERT INTO t VALUES (7000, '[0,0,0,0]', 'after') ON CONFLICT DO NOTHING"
        cluster.wait_for("two of three take rows", lambda: cluster.connect(2).execute(row))
        cluster.start(1)
        cluster.wait_for("node 1", lambda: cluster.connect(1))
        expected["SELECT s FROM t WHERE id = 7000"] = ["after"]
        return [*wrong, *compare_nodes("written to and restarted")]


def differences_of_bucket(program: str, version: str) -> list[str]:
    """Whether a server with an empty cache answers from the bucket, and whether the archive restores to its end."""
    wrong = []
    with (
        tempfile.TemporaryDirectory(prefix="released-") as scratch,
        served_bucket(pathlib.Path(scratch)) as bucket,
        started(program, scratch) as cluster,
    ):
        unpack(ARCHIVES / version / "bucket.tar.xz", bucket.parent)
        (bucket.parent / "data").rename(cluster.node(1).folder / "data")
        restored = cluster.node(2).folder / "data"
        subprocess.run([program, "restore", ARCHIVE, "--to", "latest", "--data-dir", restored], check=True)
        for number, name, options in [(1, "bucket", STORE), (2, "restored archive", [])]:
            for turn in ["opened", "written to and opened again"]:
                shutil.rmtree(cluster.node(number).folder / "data" / "cache", ignore_errors=True)
                start(cluster, *options, number=number)
                with cluster.connect(number) as connection:
                    wrong += [f"{name} {turn}, {line}" for line in cold_tables.differences(connection)]
                    if turn == "opened":
                        connection.execute(f"INSERT INTO cold VALUES (-1, 0, '{cold_tables.vector(0)}')")
                        connection.execute("DELETE FROM cold WHERE id = -1")
                        connection.execute("VACUUM FULL cold")
                cluster.terminate(number)
    return wrong


@contextlib.contextmanager
def served_bucket(folder: pathlib.Path) -> Iterator[pathlib.Path]:
    """The directory behind s3://bucket, for the processes that start in the block."""
    with servers.s3(os.environ["QUIVER_S3_SERVER"], folder) as (_, variables), mock.patch.dict(os.environ, variables):
        yield folder / "buckets" / "bucket"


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
    with open(pathlib.Path(tempfile.gettempdir()) / f"quiver-released-cluster-{os.getuid()}.lock", "w") as lock:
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
        expected = make_folder(program, target, name)
    (target / "expected.json").write_text(json.dumps(expected, indent=0, ensure_ascii=False) + "\n")
    make_cluster(program, target)
    make_bucket(program, target)


def make_folder(program: str, target: pathlib.Path, name: str) -> dict[str, object]:
    """Writes the archive of a single node, and returns its answers."""
    with tempfile.TemporaryDirectory(prefix="released-") as scratch, started(program, scratch) as cluster:
        start(cluster)
        with cluster.connect() as connection:
            contents.fill(connection)
            contents.fill_more(connection)
            # `fill_latest` creates the role `writer`, and then a table as that role.
            connection.execute("GRANT CREATE ON SCHEMA public TO PUBLIC")
            contents.fill_latest(connection)
            connection.execute("REVOKE CREATE ON SCHEMA public FROM PUBLIC")
            shop.run(connection, GRANTS)
        shop.fill(functools.partial(connect, cluster))
        expected = contents.answers(cluster.connect) | shop.answers(functools.partial(connect, cluster))
        for refused, (_, state) in contents.REFUSED.items():
            assert expected[refused] == state, f"{refused} is {expected[refused]}"
        with contextlib.closing(connect(cluster, "shop")) as unfinished:
            shop.leave_unfinished(unfinished)
            if name == "stopped":
                backup = pathlib.Path(scratch) / BACKUP
                with cluster.connect() as connection:
                    connection.execute(f"BACKUP TO '{backup}'")
                with tarfile.open(target / f"{BACKUP}.tar.xz", "w:xz") as tar:
                    tar.add(backup, BACKUP)
            (cluster.terminate if name == "stopped" else cluster.kill)(1)
        with tarfile.open(target / f"{name}.tar.xz", "w:xz") as tar:
            tar.add(cluster.node(1).folder / "data", "data")
    return expected


def make_cluster(program: str, target: pathlib.Path) -> None:
    with released_addresses(), tempfile.TemporaryDirectory(prefix="released-") as scratch:
        with started(program, scratch) as cluster:
            place_members(cluster)
            start_members(cluster)
            with cluster.connect() as connection:
                for statement in CLUSTER:
                    connection.execute(statement)
                shop.run(connection, CLUSTER_CLONE)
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


def make_bucket(program: str, target: pathlib.Path) -> None:
    with (
        tempfile.TemporaryDirectory(prefix="released-") as scratch,
        served_bucket(pathlib.Path(scratch)) as bucket,
        started(program, scratch) as cluster,
    ):
        start(cluster, *STORE)
        with cluster.connect() as connection:
            cold_tables.fill(connection)
        cluster.terminate(1)
        start(cluster, *STORE, "--archive", ARCHIVE)
        cluster.wait_for("the archive's backup", lambda: cluster.execute(f"SHOW BACKUPS IN '{ARCHIVE}'"))
        with cluster.connect() as connection:
            shop.run(connection, cold_tables.LATER)
            assert cold_tables.differences(connection) == []
        cluster.terminate(1)
        assert any(bucket.rglob("*.lists")), "the bucket has no cold lists"
        data = cluster.node(1).folder / "data"
        shutil.rmtree(data / "cache")
        # The large dictionary of this preset stores the archive's copies of the objects at no cost.
        with tarfile.open(target / "bucket.tar.xz", "w:xz", preset=9) as tar:
            tar.add(data, "data")
            tar.add(bucket, "bucket")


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
    found |= {
        f"{version} bucket": differences_of_bucket(program, version) for version in with_bucket() if version in wanted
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
