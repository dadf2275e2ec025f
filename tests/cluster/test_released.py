"""The data folder of a released version becomes a cluster, whose nodes are then replaced one by one while clients write."""

import json

import pytest
from harness import contents, nodes, workload
from harness.released import ARCHIVES, unpack


@pytest.mark.slow
def test_released_data_grows_into_a_cluster_and_outlives_every_node(tmp_path):
    released = ARCHIVES / "cbaf92c"
    cluster = nodes.Cluster(nodes.binary(), str(tmp_path))
    unpack(released / "killed.tar.xz", cluster.node(1).folder)
    try:
        cluster.start(1)
        cluster.wait_for("the released data", lambda: cluster.connect(1))
        with cluster.connect() as connection:
            connection.execute("CREATE SCHEMA other")
        with workload.writing(cluster, "other.t"):
            for number in [2, 3]:
                cluster.start(number)
                cluster.wait_whole(number)
            # An upgrade, node by node.
            for number in [3, 2, 1]:
                cluster.terminate(number)
                cluster.start(number)
                cluster.wait_whole(3)
            # Each disk is lost once.
            for number in [1, 2, 3]:
                cluster.replace(number)
                cluster.wait_whole(3)
        expected = json.loads((released / "expected.json").read_text())
        found = contents.answers(cluster.connect, expected)
        assert [name for name in expected if found[name] != expected[name]] == []
    finally:
        cluster.stop()
