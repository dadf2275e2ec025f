"""A node that has begun to stop tells the leader, which then neither relies on it nor takes away an object that it still needs."""

import contextlib
import signal
from collections.abc import Iterator

import psycopg
import pytest
from harness import nodes, waiting
from test_restarts import ask, may_restart

pytestmark = pytest.mark.slow


def followers(cluster: nodes.Cluster) -> list[int]:
    leader = cluster.leader()
    return [number for number in cluster.nodes if number != leader]


@contextlib.contextmanager
def stopping(cluster: nodes.Cluster, number: int) -> Iterator[None]:
    """Sends SIGTERM to a follower, whose shutdown waits for a statement during the block."""
    node = cluster.nodes[number]
    with contextlib.closing(cluster.connect_follower(number)) as busy:
        busy.pgconn.send_query(waiting.LONG_SLEEP.encode())
        with cluster.connect_follower(number) as db:
            waiting.until_running(db, waiting.LONG_SLEEP)
        cluster.signal(number, signal.SIGTERM)
        # A node refuses new clients only after it has told the leader.
        waiting.until("the node refuses clients", lambda: refuses_clients(cluster, number))
        yield
        assert node.process.poll() is None
    assert cluster.wait_ended(number) == 0


def refuses_clients(cluster: nodes.Cluster, number: int) -> bool:
    try:
        cluster.connect(number).close()
    except psycopg.OperationalError:
        return True
    return False


def assert_refused(db: psycopg.Connection, function: str, node_id: int, message: str) -> None:
    with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState, match=message):
        db.execute(f"SELECT quiver.{function}({node_id})")


def test_the_leader_knows_of_a_stop_before_the_node_refuses_clients(tmp_path):
    with nodes.cluster(nodes.binary(), str(tmp_path)) as cluster:
        cluster.wait_for("all may restart", lambda: all(map(may_restart, cluster.nodes.values())))
        leader, (first, _) = cluster.leader(), followers(cluster)
        node_id = cluster.number_of(first)
        with cluster.connect(leader) as db:
            with stopping(cluster, first):
                assert f"node {node_id} is stopping" in ask(cluster.nodes[leader], "/readyz")
                assert_refused(db, "transfer_leadership", node_id, "is stopping")
            cluster.start(first)
            cluster.wait_for("all may restart again", lambda: all(map(may_restart, cluster.nodes.values())))
            db.execute(f"SELECT quiver.transfer_leadership({node_id})")
        cluster.wait_for("the restarted node is the leader", lambda: cluster.leader() == first)


def test_a_removal_does_not_rely_on_the_vote_of_a_stopping_node(tmp_path):
    with nodes.cluster(nodes.binary(), str(tmp_path)) as cluster:
        first, second = followers(cluster)
        first_id, second_id = cluster.number_of(first), cluster.number_of(second)
        with cluster.connect(cluster.leader()) as db:
            with stopping(cluster, first):
                assert_refused(db, "remove_node", second_id, "only 1 of 2 voting nodes would be alive")
            db.execute("CREATE TABLE after_the_stop ()")
            db.execute(f"SELECT quiver.remove_node({first_id})")


def test_a_removal_waits_for_the_missing_objects_of_a_stopping_node(tmp_path):
    with nodes.cluster(nodes.binary(), str(tmp_path), 5) as cluster:
        lacking, removed, *_ = followers(cluster)
        lacking_id, removed_id = cluster.number_of(lacking), cluster.number_of(removed)
        # A file in the place of this directory keeps the node from storing segments.
        obstacle = cluster.nodes[lacking].folder / "data" / "objects" / "shards"
        obstacle.touch()
        with cluster.connect(cluster.leader()) as db:
            db.execute("CREATE TABLE t AS SELECT generate_series(1, 100) id")
            db.execute("VACUUM FULL t")

            def fetching() -> list[int]:
                return [id for id, (*_, missing) in cluster.states().items() if missing]

            cluster.wait_for("one node lacks objects", lambda: fetching() == [lacking_id])
            with stopping(cluster, lacking):
                assert_refused(db, "remove_node", removed_id, "still fetching objects")
            obstacle.unlink()
            cluster.start(lacking)
            cluster.wait_whole(5)
            db.execute(f"SELECT quiver.remove_node({removed_id})")
            assert removed_id not in cluster.states()
