"""The section on how long a cluster accepts no writes after it loses its leader."""

import signal
import statistics
import tempfile
import time
from typing import TypedDict

from harness import nodes

from page.context import Context
from page.markdown import paragraph, table
from page.section import Section

FAULTS = {"killed": signal.SIGKILL, "stopped by SIGTERM": signal.SIGTERM}


class Result(TypedDict):
    # The seconds of each failover, by fault.
    seconds: dict[str, list[float]]


def fail_over(cluster: nodes.Cluster, fault: signal.Signals) -> float:
    leader = cluster.leader()
    others = [number for number in cluster.nodes if number != leader]

    def is_writable() -> bool:
        with cluster.connect(*others) as connection:
            connection.execute("INSERT INTO written VALUES (1)")
        # A leader that is shutting down may still have served the write.
        return cluster.leader() != leader

    begun = time.perf_counter()
    cluster.signal(leader, fault)
    cluster.wait_for("a write under a new leader", is_writable)
    seconds = time.perf_counter() - begun
    cluster.wait_ended(leader)
    cluster.start(leader)
    cluster.wait_for("the restarted node", lambda: cluster.connect(leader))
    cluster.wait_whole(len(cluster.nodes))
    return seconds


def measure(context: Context) -> Result:
    with tempfile.TemporaryDirectory() as folder, nodes.cluster(context.options.quiver, folder) as cluster:
        cluster.execute("CREATE TABLE IF NOT EXISTS written (n int)")
        turns = range(context.turns)
        return {"seconds": {name: [fail_over(cluster, fault) for _ in turns] for name, fault in FAULTS.items()}}


def render(result: Result) -> list[str]:
    method = """An idle cluster of three nodes loses its leader. The time runs from the signal until a client that keeps
        reconnecting has committed a write under the new leader. A failover can take longer on a saturated machine."""
    rows = [
        [fault, str(len(times)), f"{statistics.median(times):.1f}", f"{max(times):.1f}"]
        for fault, times in result["seconds"].items()
    ]
    return [paragraph(method), table(["the leader is", "failovers", "median, s", "longest, s"], rows)]


SECTION = Section("failover", "Failover", measure, render)
