"""Copies of nodes' data folders that are started: what the nodes had promised since must not be lost, and no two may be one node."""

import psycopg
import pytest
from harness import nodes


@pytest.fixture
def three(tmp_path):
    with nodes.cluster(nodes.binary(), str(tmp_path)) as cluster:
        yield cluster


def log(cluster: nodes.Cluster, number: int) -> str:
    return (cluster.nodes[number].folder / "log").read_text()


def count(cluster: nodes.Cluster) -> int:
    with cluster.connect() as connection:
        return connection.execute("SELECT count(*) FROM t").fetchone()[0]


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
        three.connect(away)
    three.start(leader)
    three.wait_whole(3)
    assert count(three) == 100
    assert "is an older copy" in log(three, copied)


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
    assert not any("older copy" in log(three, number) for number in [1, 2, 3])
