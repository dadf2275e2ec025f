"""One node after the other is started again, by what the nodes say of themselves and nothing else, while clients write."""

import contextlib
import signal
import subprocess
import time
import urllib.error
import urllib.request

import psycopg
import pytest
from harness import nodes, waiting, workload


def ask(node: nodes.Node, path: str) -> str:
    try:
        with urllib.request.urlopen(f"http://{node.host}:{node.http}{path}", timeout=nodes.PATIENCE) as answer:
            return answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.read().decode()
    except urllib.error.URLError as error:
        return str(error)


def may_restart(node: nodes.Node) -> bool:
    return "\nmay restart: yes\n" in ask(node, "/readyz")


@pytest.mark.slow
def test_nodes_say_when_the_next_one_may_be_restarted(tmp_path):
    with nodes.cluster(nodes.binary(), str(tmp_path)) as cluster, workload.writing(cluster, "t"):
        for node in list(cluster.nodes.values()):
            cluster.wait_for("its turn", lambda node=node: may_restart(node))
            cluster.terminate(node.number)
            # A node tells the leader before it stops, so the very next answer is right.
            others = [other for other in cluster.nodes.values() if other is not node]
            assert not any(may_restart(other) for other in others)
            cluster.start(node.number)
        cluster.wait_whole(3)
        leader = cluster.leader()
        victim = next(number for number in cluster.nodes if number != leader)

        def is_kill_noticed_at_once() -> bool:
            """The leader must not wait for a report to be overdue."""
            if cluster.nodes[victim].process is None:
                cluster.start(victim)
            cluster.wait_for("all are there", lambda: all(map(may_restart, cluster.nodes.values())))
            cluster.kill(victim)
            time.sleep(0.2)
            return "does not respond" in ask(cluster.nodes[leader], "/readyz")

        def listed_verdicts() -> list[str]:
            command = [cluster.binary, "nodes", cluster.conninfo(leader)]
            listed = subprocess.run(command, capture_output=True, text=True, check=True).stdout.splitlines()
            assert listed[0].split()[-1] == "may_restart"
            return sorted(line.split()[-1] for line in listed[1:])

        def alive_metrics() -> list[str]:
            metrics = ask(cluster.nodes[leader], "/metrics").splitlines()
            return sorted(line.rsplit(" ", 1)[1] for line in metrics if line.startswith("quiver_node_alive{"))

        waiting.within_attempts("the leader notices a kill at once", is_kill_noticed_at_once)
        # The dead one may be started again; without one of the others there is no majority.
        cluster.wait_for("only the dead node may restart", lambda: listed_verdicts() == ["f", "f", "t"])
        cluster.wait_for("two nodes are alive", lambda: alive_metrics() == ["0", "1", "1"])
        cluster.start(victim)


def test_no_other_node_may_restart_during_a_slow_shutdown(tmp_path):
    with nodes.cluster(nodes.binary(), str(tmp_path)) as cluster:
        cluster.wait_for("all may restart", lambda: all(map(may_restart, cluster.nodes.values())))
        leader = cluster.leader()
        stopping = next(number for number in cluster.nodes if number != leader)
        reason = f"may restart: no, node {cluster.number_of(stopping)} is stopping"
        others = [node for node in cluster.nodes.values() if node.number != stopping]
        sleeps = "SELECT 1 FROM pg_stat_activity WHERE state = 'active' AND query = 'SELECT pg_sleep(60)'"
        with contextlib.closing(cluster.connect_follower(stopping)) as busy:
            # The shutdown waits for this statement.
            busy.pgconn.send_query(b"SELECT pg_sleep(60)")
            with cluster.connect_follower(stopping) as db:
                cluster.wait_for("the statement runs", lambda: db.execute(sleeps).fetchall())
            cluster.signal(stopping, signal.SIGTERM)
            cluster.wait_for("the others are needed", lambda: all(reason in ask(node, "/readyz") for node in others))
            assert cluster.nodes[stopping].process.poll() is None
            assert cluster.execute("SELECT count(*) FROM quiver.nodes WHERE is_draining") == [(0,)]


def test_a_sequence_at_its_least_value_can_be_dumped_after_a_restart(tmp_path):
    with nodes.cluster(nodes.binary(), str(tmp_path), 1) as cluster:
        with cluster.connect(1) as db:
            db.execute("CREATE SEQUENCE numbers START 100")
            db.execute("SELECT setval('numbers', 1, false)")
        cluster.terminate(1)
        cluster.start(1)
        with waiting.until("the server", lambda: cluster.connect(1), ignoring=(psycopg.OperationalError,)) as db:
            assert db.execute("SELECT last_value, is_called FROM numbers").fetchone() == (1, False)
