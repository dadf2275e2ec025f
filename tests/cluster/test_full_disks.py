"""Disks that fill up, of a server and of all nodes at once: rows are refused while there is room for what makes room, nothing ends, and writes go on when
there is room again. Each node has a small file system of its own."""

import contextlib
import pathlib
import random
import subprocess
import time
import urllib.request
from collections.abc import Iterator

import psycopg
import pytest
from harness import metrics, needs, nodes, runs

DISK_BYTES = 400 << 20
# A checkpoint has the rows in memory: they have to fit what a disk of this size keeps back.
SMALL = ["--memtable-size", "4MB"]
# Rows of a COPY.
BATCH = 200


@contextlib.contextmanager
def small_disks(folder: pathlib.Path, count: int) -> Iterator[None]:
    places = [folder / str(number) for number in range(1, count + 1)]
    mounted = []
    try:
        for place in places:
            place.mkdir(parents=True)
            subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "tmpfs", place], check=True)
            mounted.append(place)
        yield
    finally:
        for place in mounted:
            subprocess.run(["umount", "--lazy", place], check=False)


@pytest.fixture(params=[1, 3])
def cluster(tmp_path, request) -> Iterator[nodes.Cluster]:
    with (
        small_disks(tmp_path, request.param),
        nodes.cluster(nodes.binary(), str(tmp_path), count=request.param, options=SMALL) as cluster,
    ):
        yield cluster


def fill(node: nodes.Node) -> pathlib.Path:
    """Another program takes all that is left."""
    filler = node.folder / "filler"
    with contextlib.suppress(OSError), open(filler, "wb", buffering=0) as file:
        for size in [1 << 20, 1 << 12]:
            with contextlib.suppress(OSError):
                while True:
                    file.write(bytes(size))
    return filler


def insert_until_refused(cluster: nodes.Cluster, table: str) -> int:
    """Rows that were acknowledged before 53100."""
    rows, dice = 0, random.Random(runs.SEED)
    while True:
        try:
            with cluster.connect() as connection:
                while True:
                    with connection.cursor().copy(f"COPY {table} FROM STDIN") as copy:
                        for row in range(rows, rows + BATCH):
                            copy.write_row((row, dice.randbytes(10_000).hex()))
                    rows += BATCH
        except psycopg.errors.DiskFull as error:
            assert "DROP" in error.diag.message_hint
            return rows
        except psycopg.OperationalError:
            # A leader whose disk is full first lets another one lead, which ends its sessions: the batch is there or it is not.
            stored = count(cluster, table)
            assert stored in (rows, rows + BATCH)
            rows = stored


def is_short_of_room(node: nodes.Node) -> bool:
    served = metrics.of(node)
    return served["quiver_disk_free_bytes"] < served["quiver_disk_reserve_bytes"]


def processes(cluster: nodes.Cluster) -> list[int]:
    return [node.process.pid for node in cluster.nodes.values() if node.process and node.process.poll() is None]


def count(cluster: nodes.Cluster, table: str) -> int:
    return cluster.execute(f"SELECT count(*) FROM {table}")[0][0]


@pytest.mark.slow
@needs.ROOT
@pytest.mark.one_of("cluster")
def test_rows_are_refused_while_there_is_room_for_what_makes_room(cluster):
    running = processes(cluster)
    with cluster.connect() as connection:
        connection.execute("CREATE TABLE small (id int PRIMARY KEY, note text)")
        connection.execute("INSERT INTO small VALUES (1, 'a'), (2, 'b')")
        connection.execute("CREATE TABLE large (id int PRIMARY KEY, note text)")
    rows = insert_until_refused(cluster, "large")
    assert rows > 1000
    assert count(cluster, "large") == rows
    for statement in ["DELETE FROM small WHERE id = 1", "VACUUM small", "CHECKPOINT"]:
        cluster.execute(statement)
    for number in cluster.nodes:
        cluster.terminate(number)
    for number in cluster.nodes:
        cluster.start(number)
    # A node may lack objects that its disk has no room for.
    cluster.wait_for("the rows", lambda: count(cluster, "large") == rows)
    running = processes(cluster)
    cluster.execute("DROP TABLE IF EXISTS large")
    cluster.wait_for("room", lambda: cluster.connect().execute("UPDATE small SET note = 'd'"))
    cluster.wait_whole(len(cluster.nodes))
    assert processes(cluster) == running
    assert count(cluster, "small") == 1


@pytest.mark.slow
@needs.ROOT
def test_rows_in_memory_are_flushed_while_they_still_fit_on_the_disk(tmp_path):
    with small_disks(tmp_path, 1), nodes.cluster(nodes.binary(), str(tmp_path), count=1, options=SMALL) as cluster:
        (cluster.nodes[1].folder / "filler").write_bytes(bytes(DISK_BYTES - (120 << 20)))
        dice = random.Random(runs.SEED)
        with cluster.connect() as connection, pytest.raises(psycopg.errors.DiskFull):
            # No table has enough rows for a flush of its own.
            for table in range(100):
                connection.execute(f"CREATE TABLE t{table} (note bytea)")
                connection.execute(f"INSERT INTO t{table} VALUES (%b)", [dice.randbytes(2 << 20)])
        served = metrics.of(cluster.nodes[1])
        assert table > 10
        assert served["quiver_unflushed_bytes"] < served["quiver_disk_reserve_bytes"]
        for _ in range(2):
            cluster.execute("CHECKPOINT")
        assert [count(cluster, f"t{stored}") for stored in range(table)] == [1] * table


@pytest.mark.slow
@needs.ROOT
def test_a_disk_that_something_else_fills_ends_nothing(cluster):
    running = processes(cluster)
    with cluster.connect() as connection:
        connection.execute("CREATE TABLE t (id int PRIMARY KEY, note text)")
        connection.execute("INSERT INTO t SELECT g, 'a' FROM generate_series(1, 1000) g")
    fillers = [fill(node) for node in cluster.nodes.values()]
    cluster.wait_for("all nodes notice", lambda: all(map(is_short_of_room, cluster.nodes.values())))
    with pytest.raises(psycopg.errors.DiskFull):
        cluster.execute("INSERT INTO t VALUES (0, 'b')")
    cluster.execute("DELETE FROM t WHERE id > 900")
    assert count(cluster, "t") == 900
    time.sleep(5)
    assert processes(cluster) == running
    # Without a free byte they start, too.
    for number in cluster.nodes:
        cluster.kill(number)
    for number in cluster.nodes:
        cluster.start(number)
    cluster.wait_for("rows without a free byte", lambda: count(cluster, "t") == 900)
    running = processes(cluster)
    for filler in fillers:
        filler.unlink()
    cluster.wait_for("writes", lambda: cluster.connect().execute("INSERT INTO t VALUES (0, 'b')"))
    assert processes(cluster) == running


@pytest.mark.slow
@needs.ROOT
def test_one_full_disk_of_three_stops_nobody(tmp_path):
    with small_disks(tmp_path, 3), nodes.cluster(nodes.binary(), str(tmp_path)) as cluster:
        running = processes(cluster)
        with cluster.connect() as connection:
            connection.execute("CREATE TABLE t (id int PRIMARY KEY, note text)")
        # First that of a follower, then that of the leader, which lets another one lead.
        for turn in range(2):
            leader = cluster.leader()
            full = leader if turn else next(number for number in cluster.nodes if number != leader)
            filler = fill(cluster.nodes[full])
            rows = (
                f"SELECT g, repeat(md5(g::text), 30) FROM generate_series({turn * 20000 + 1}, {turn * 20000 + 20000}) g"
            )
            cluster.wait_for("rows", lambda rows=rows: cluster.connect().execute(f"INSERT INTO t {rows}"))
            assert cluster.leader() != full
            cluster.execute("VACUUM t")
            filler.unlink()
            cluster.wait_whole(3)
        assert processes(cluster) == running
        assert count(cluster, "t") == 40000


@needs.ROOT
def test_temporary_files_stop_at_the_reserve(tmp_path):
    options = ["--memory-limit", "64MB", "--disk-reserve", "350MB"]
    sort = "SELECT n, repeat(md5(n::text), 100) FROM generate_series(1, 5000000) n ORDER BY -n"
    with small_disks(tmp_path, 1), nodes.cluster(nodes.binary(), str(tmp_path), count=1, options=options) as cluster:
        with cluster.connect(1) as connection, pytest.raises(psycopg.errors.DiskFull):
            connection.execute(sort)
        cluster.wait_for("writes", lambda: cluster.execute("CREATE TABLE t AS SELECT 1") is not None)
        assert count(cluster, "t") == 1


def test_metrics_and_options(tmp_path):
    with nodes.cluster(nodes.binary(), str(tmp_path), count=1, options=["--disk-reserve", "7MB"]) as cluster:
        node = cluster.nodes[1]
        with urllib.request.urlopen(f"http://{node.host}:{node.http}/metrics", timeout=nodes.PATIENCE) as answer:
            assert f"quiver_disk_reserve_bytes {7 << 20}" in answer.read().decode()
