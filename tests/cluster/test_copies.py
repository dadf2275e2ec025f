"""Copies of nodes' data folders that are started: what the nodes had promised since must not be lost, and no two may be one node."""

import os
import signal
import time

import psycopg
import pytest
from harness import copying, nodes


@pytest.fixture
def three(tmp_path):
    with nodes.cluster(nodes.binary(), str(tmp_path)) as cluster:
        yield cluster


def log(cluster: nodes.Cluster, number: int) -> str:
    return (cluster.nodes[number].folder / "log").read_text()


def count(cluster: nodes.Cluster) -> int:
    with cluster.connect() as connection:
        return connection.execute("SELECT count(*) FROM t").fetchone()[0]


@pytest.mark.slow
@pytest.mark.parametrize("others_know", [True, False])
def test_a_node_that_is_restored_from_an_older_copy_learns_anew(three, others_know):
    leader = three.leader()
    copied, away = (number for number in [1, 2, 3] if number != leader)
    with three.connect() as connection:
        connection.execute("CREATE TABLE t (id int)")
    three.terminate(copied)
    three.copy_folder(copied)
    if others_know:
        three.start(copied)
        three.wait_whole(3)
    three.kill(away)
    if not others_know:
        three.start(copied)
    three.wait_for(
        "two nodes",
        lambda: three.connect().execute("INSERT INTO t SELECT generate_series(1, 100)"),
    )
    three.kill(leader)
    three.kill(copied)
    three.restore_folder(copied)
    three.start(copied)
    three.start(away)
    # They would be a majority, and know nothing of the rows.
    with pytest.raises(psycopg.OperationalError):
        psycopg.connect(three.conninfo(away), connect_timeout=nodes.FAILOVER_SECONDS)
    three.start(leader)
    three.wait_whole(3)
    assert count(three) == 100
    assert "is an outdated copy" in log(three, copied)


@pytest.mark.slow
def test_a_copy_beside_its_original_takes_no_part(three):
    leader = three.leader()
    copied = next(number for number in [1, 2, 3] if number != leader)
    with three.connect() as connection:
        connection.execute("CREATE TABLE t (id int)")
        connection.execute("INSERT INTO t VALUES (1)")
    three.terminate(copied)
    three.copy_folder(copied, of=4)
    three.start(copied)
    three.wait_whole(3)
    three.start(4)
    assert three.wait_ended(4) != 0
    # Whoever was asked first has refused it.
    assert "copy" in log(three, 4) and "cop" in log(three, leader) + log(three, copied)
    three.wait_whole(3)
    assert count(three) == 1


@pytest.mark.slow
def test_copies_of_all_stopped_nodes_are_the_cluster(three):
    with three.connect() as connection:
        connection.execute("CREATE TABLE t (id int)")
        connection.execute("INSERT INTO t VALUES (1)")
    for number in [1, 2, 3]:
        three.terminate(number)
    for number in [1, 2, 3]:
        three.copy_folder(number)
        three.restore_folder(number)
        three.start(number)
    three.wait_whole(3)
    assert count(three) == 1
    assert not any("outdated copy" in log(three, number) for number in [1, 2, 3])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("way", "was_running"),
    [
        pytest.param(copying.changed_files, False, marks=pytest.mark.long),
        (copying.changed_files, True),
        pytest.param(copying.in_place, True, marks=pytest.mark.long),
        pytest.param(copying.contents, False, marks=pytest.mark.long),
    ],
)
def test_an_older_copy_is_recognised_however_it_is_put_back(three, way, was_running):
    leader = three.leader()
    copied, away = (number for number in [1, 2, 3] if number != leader)
    three.execute("CREATE TABLE t (id int)")
    three.connect(away).execute("SELECT * FROM t")
    three.kill(away)
    if was_running:
        with three.frozen(copied):
            three.copy_folder(copied)
    else:
        three.terminate(copied)
        three.copy_folder(copied)
        three.start(copied)
    three.wait_for("two nodes", lambda: three.connect().execute("INSERT INTO t SELECT generate_series(1, 100)"))
    time.sleep(0.5)
    three.kill(leader)
    three.kill(copied)
    three.restore_folder(copied, way)
    three.start(copied)
    three.start(away)
    three.wait_for("a warning", lambda: "quiver recover" in log(three, copied))
    with pytest.raises(psycopg.OperationalError):
        psycopg.connect(three.conninfo(away), connect_timeout=nodes.FAILOVER_SECONDS)
    three.start(leader)
    three.wait_whole(3)
    assert count(three) == 100


@pytest.mark.long
def test_a_changed_owner_does_not_make_a_folder_a_copy(three):
    """Kubernetes changes the group of all files at each start of a pod."""
    three.execute("CREATE TABLE t AS SELECT 1 AS id")
    for number in [1, 2, 3]:
        three.kill(number)
    for number in [1, 2]:
        for path in (three.nodes[number].folder / "data").rglob("*"):
            os.chown(path, -1, os.getgid())
        three.start(number)
    assert three.execute("SELECT count(*) FROM t") == [(1,)]


@pytest.mark.slow
def test_a_follower_that_is_rolled_back_unnoticed_learns_anew_from_its_leader(three):
    """As with a file system snapshot, nothing but the contents of the log tells."""
    leader = three.leader()
    copied = next(number for number in [1, 2, 3] if number != leader)
    three.execute("CREATE TABLE t (id int)")
    with three.frozen(copied):
        three.copy_folder(copied)
    three.execute("INSERT INTO t SELECT generate_series(1, 100)")
    three.connect(copied).execute("SELECT * FROM t")
    three.kill(copied)
    folder = three.nodes[copied].folder
    copying.contents(folder / "copy" / "raft" / "log", folder / "data" / "raft" / "log")
    three.start(copied)
    three.wait_for("a new start", lambda: "will copy the data" in log(three, copied))
    three.wait_for("all rows", lambda: three.connect(copied).execute("SELECT count(*) FROM t").fetchone() == (100,))


@pytest.mark.long
def test_copies_of_all_crashed_nodes_are_the_cluster(three):
    behind = next(number for number in [1, 2, 3] if number != three.leader())
    three.execute("CREATE TABLE t (id int)")
    three.signal(behind, signal.SIGSTOP)
    with three.connect(*{1, 2, 3} - {behind}) as connection:
        connection.execute("INSERT INTO t SELECT generate_series(1, 100)")
    for number in [1, 2, 3]:
        three.kill(number)
        three.copy_folder(number)
        three.restore_folder(number)
    for number in [1, 2]:
        three.start(number)
    three.wait_for("the way out", lambda: "quiver recover" in log(three, 1))
    three.start(3)
    three.wait_whole(3)
    assert count(three) == 100


@pytest.mark.slow
def test_copies_of_a_crashed_server_and_its_learner_are_the_cluster(tmp_path):
    with nodes.cluster(nodes.binary(), str(tmp_path), count=2) as two:
        two.execute("CREATE TABLE t AS SELECT 1 AS id")
        for number in [1, 2]:
            two.kill(number)
            two.copy_folder(number)
            two.restore_folder(number)
        for number in [1, 2]:
            two.start(number)
        two.wait_whole(2)
        two.execute("INSERT INTO t VALUES (2)")
        two.wait_for("both rows", lambda: two.connect(2).execute("SELECT count(*) FROM t").fetchone() == (2,))


def test_a_damaged_file_comes_back_from_another_node(three, tmp_path):
    three.execute("CREATE TABLE t AS SELECT generate_series(1, 2000) AS id")
    three.execute("VACUUM t")
    assert count(three) == 2000
    (file,) = three.nodes[three.leader()].folder.rglob("*.parquet")
    intact = file.read_bytes()

    def damage() -> None:
        with file.open("r+b") as opened:
            opened.seek(len(intact) // 2)
            opened.write(b"damage")

    three.wait_whole(3)
    follower = next(number for number in three.nodes if number != three.leader())
    (copy,) = three.nodes[follower].folder.rglob("*.parquet")
    copy.write_bytes(intact[::-1])
    assert three.connect_follower(follower).execute("SELECT quiver.verify_objects()").fetchone() == (1,)
    assert copy.read_bytes() == intact
    with psycopg.connect(three.conninfo(three.leader()), autocommit=True) as connection:
        damage()
        assert connection.execute("SELECT quiver.verify_objects()").fetchone() == (1,)
        assert file.read_bytes() == intact
        damage()
        connection.execute(f"BACKUP TO '{tmp_path}/backups'")
        assert file.read_bytes() == intact
    assert [copy.read_bytes() for copy in (tmp_path / "backups").rglob("*.parquet")] == [intact]


@pytest.mark.slow
def test_a_retry_succeeds_after_damage_to_an_open_file(three):
    three.execute("CREATE TABLE t AS SELECT id, md5(id::text) AS body FROM generate_series(1, 20000) id")
    three.execute("VACUUM t")
    three.wait_whole(3)
    (file,) = three.nodes[three.leader()].folder.rglob("*.parquet")
    intact = file.read_bytes()
    query = "SELECT count(*) FROM t WHERE body = md5(id::text)"
    with psycopg.connect(three.conninfo(three.leader()), autocommit=True) as connection:
        # This opens the file, but does not decode the texts that make up most of it.
        assert connection.execute("SELECT count(*) FROM t WHERE id % 2 = 0").fetchone() == (10000,)
        with file.open("r+b") as opened:
            opened.seek(len(intact) // 4)
            opened.write(bytes(len(intact) // 2))
        with pytest.raises(psycopg.errors.DataCorrupted):
            connection.execute(query)
        assert connection.execute(query).fetchone() == (20000,)
    assert file.read_bytes() == intact
