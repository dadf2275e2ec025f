"""Clients on a network that fails: one that knows several nodes, and one whose own machine is gone."""

import time

import prerequisites
import psycopg
import pytest
from harness import network, nodes, waiting

# How long a node that is not cut off keeps a client waiting for an election.
ELECTION_SECONDS = 15


def seconds_to_refusal(cluster: nodes.Cluster, number: int) -> float:
    begun = time.monotonic()
    with pytest.raises(psycopg.OperationalError):
        cluster.connect(number)
    return time.monotonic() - begun


@prerequisites.own_network
@pytest.mark.long
def test_a_cut_off_node_sends_clients_on(tmp_path):
    with network.network(3) as net, nodes.cluster(nodes.binary(), str(tmp_path), net=net) as cluster:
        leader = cluster.leader()
        for lost in [next(number for number in [1, 2, 3] if number != leader), leader]:
            others = [number for number in [1, 2, 3] if number != lost]
            net.isolate(lost)
            # The others may have to elect a leader, which clients wait for who know no other node.
            cluster.connect(others[0]).close()
            until = time.monotonic() + 6
            while time.monotonic() < until:
                begun = time.monotonic()
                conninfo = cluster.conninfo(lost, *others)
                with psycopg.connect(conninfo, connect_timeout=waiting.PATIENCE) as connection:
                    assert connection.info.host != cluster.nodes[lost].host
                assert time.monotonic() - begun < ELECTION_SECONDS
            waiting.within_attempts("a prompt refusal", lambda lost=lost: seconds_to_refusal(cluster, lost) < 2)
            net.heal()
            cluster.wait_whole(3)


@pytest.mark.slow
@pytest.mark.parametrize("through", ["leader", "follower"])
@prerequisites.own_network
def test_a_client_whose_machine_is_gone_loses_its_locks(tmp_path, through):
    with network.network(3) as net, nodes.cluster(nodes.binary(), str(tmp_path), net=net) as cluster:
        leader = cluster.leader()
        followers = [number for number in [1, 2, 3] if number != leader]
        reached, other = (leader, followers[0]) if through == "leader" else followers
        with cluster.connect(other) as connection:
            connection.execute("CREATE TABLE t (id int PRIMARY KEY, n int)")
            connection.execute("INSERT INTO t VALUES (1, 0)")
            gone = cluster.connect(reached)
            # Keepalives are sent once all has arrived that was said; the other limit is for what has not.
            for name, value in [("keepalives_idle", 1), ("keepalives_interval", 1), ("user_timeout", 3000)]:
                gone.execute(f"SET tcp_{name} = {value}")
            gone.execute("BEGIN")
            gone.execute("UPDATE t SET n = 1")
            connection.execute(f"SET lock_timeout = '{waiting.PATIENCE}s'")
            net.cut([network.OUTSIDE], [reached])
            connection.execute("UPDATE t SET n = n + 2")
            assert connection.execute("SELECT n FROM t").fetchone() == (2,)
            gone.close()


@pytest.mark.slow
@prerequisites.own_network
def test_nodes_go_on_with_certificates_of_another_authority(tmp_path):
    with network.network(3) as net, nodes.cluster(nodes.binary(), str(tmp_path), net=net) as cluster:
        authority = (tmp_path / "ca.crt").read_text()
        for old in [*tmp_path.glob("ca.*"), *tmp_path.glob("node*")]:
            old.unlink()
        for node in cluster.running():
            cluster.certificates(node)
        assert (tmp_path / "ca.crt").read_text() != authority
        # The files are looked at every few seconds, and by whoever calls.
        time.sleep(7)
        for number in [1, 2, 3]:
            cluster.terminate(number)
            cluster.start(number)
            cluster.wait_whole(3)
