"""One node after the other is started again, by what the nodes say of themselves and nothing else, while clients write."""

import subprocess
import time
import urllib.error
import urllib.request

from harness import nodes, workload


def ask(node: nodes.Node, path: str) -> str:
    try:
        with urllib.request.urlopen(f"http://{node.host}:{node.http}{path}", timeout=10) as answer:
            return answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.read().decode()
    except urllib.error.URLError as error:
        return str(error)


def may_restart(node: nodes.Node) -> bool:
    return "\nmay restart: yes\n" in ask(node, "/readyz")


def test_nodes_say_when_the_next_one_may_be_restarted(tmp_path):
    with nodes.cluster(nodes.binary(), str(tmp_path)) as cluster, workload.writing(cluster, "t"):
        time.sleep(5)
        for node in list(cluster.nodes.values()):
            cluster.wait_for("its turn", lambda node=node: may_restart(node))
            cluster.terminate(node.number)
            # At once, not seconds later: whoever asks now is about to stop another one.
            others = [other for other in cluster.nodes.values() if other is not node]
            assert not any(may_restart(other) for other in others)
            cluster.start(node.number)
        cluster.wait_whole(3)
        leader = cluster.leader()
        victim = next(number for number in cluster.nodes if number != leader)
        cluster.wait_for("all are there", lambda: may_restart(cluster.nodes[victim]))
        cluster.kill(victim)
        time.sleep(0.2)
        assert "does not answer" in ask(cluster.nodes[leader], "/readyz")
        command = [cluster.binary, "nodes", cluster.conninfo(leader)]
        listed = subprocess.run(command, capture_output=True, text=True, check=True).stdout.splitlines()
        assert listed[0].split()[-1] == "may_restart"
        # The dead one may be started again; without one of the others there is no majority.
        assert sorted(line.split()[-1] for line in listed[1:]) == ["f", "f", "t"]
        metrics = ask(cluster.nodes[leader], "/metrics").splitlines()
        alive = [line for line in metrics if line.startswith("quiver_node_alive{")]
        assert sorted(line.rsplit(" ", 1)[1] for line in alive) == ["0", "1", "1"]
        cluster.start(victim)
