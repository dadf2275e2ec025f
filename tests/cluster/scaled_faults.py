"""The nodes and the faults that `faults.py` adds for a cluster with a bucket: a streaming node, two query nodes and a data node."""

import random
import signal
import time
from collections.abc import Callable

from harness import network, nodes, throttled_s3

STREAMING = 4
ROLES = {STREAMING: "streaming", 5: "query", 6: "query", 7: "data"}


def options(durability: str) -> list[str]:
    """Small memtables give the query and data nodes work, and a small cache leaves room on the nodes' disks."""
    store = ["--object-store", "s3://bucket/faults", "--cache-size", "100MB", "--memtable-size", "1MB"]
    return [*store, "--durability", durability, "--bypass-size", "64kB"]


class ScaledFaults:
    """What can go wrong with those nodes and with the bucket, each followed by its end."""

    def __init__(
        self, cluster: nodes.Cluster, net: network.Network, bucket: throttled_s3.Bucket, dice: random.Random
    ) -> None:
        self.cluster, self.net, self.bucket, self.dice = cluster, net, bucket, dice

    def all(self) -> list[Callable[[], None]]:
        return [
            self.streaming_killed,
            self.streaming_paused,
            self.streaming_cut_off,
            self.worker_killed,
            self.worker_paused,
            self.worker_cut_off,
            self.bucket_refuses,
            self.bucket_slow,
            self.bucket_loses_answers,
            self.leader_killed_mid_put,
            self.leader_cut_off_bucket,
        ]

    def start(self, number: int) -> None:
        if number == STREAMING:
            self.cluster.start(number, "--role", "streaming")
            self.cluster.wait_for("the streaming node", lambda: self.cluster.connect(number).execute("SELECT 1"))
        else:
            self.cluster.add_stateless(ROLES[number], number)

    def worker(self) -> int:
        return self.dice.choice([number for number in ROLES if number != STREAMING])

    def killed(self, number: int) -> None:
        self.cluster.kill(number)
        time.sleep(self.dice.uniform(0, 2))
        self.start(number)

    def streaming_killed(self) -> None:
        self.killed(STREAMING)

    def worker_killed(self) -> None:
        self.killed(self.worker())

    def paused(self, number: int) -> None:
        """The longer pauses outlast the leader's patience with an upload or a job."""
        with self.cluster.frozen(number):
            time.sleep(self.dice.choice([1, 4, 13]))

    def streaming_paused(self) -> None:
        self.paused(STREAMING)

    def worker_paused(self) -> None:
        self.paused(self.worker())

    def streaming_cut_off(self) -> None:
        self.net.isolate(STREAMING)
        time.sleep(self.dice.uniform(1, 8))

    def worker_cut_off(self) -> None:
        self.net.isolate(self.worker())
        time.sleep(self.dice.uniform(1, 8))

    def bucket_refuses(self) -> None:
        self.bucket.refusal = lambda _kind, _key: 503
        time.sleep(self.dice.choice([2, 6, 14]))
        self.bucket.refusal = lambda _kind, _key: None

    def bucket_slow(self) -> None:
        self.bucket.latency = 0.3
        time.sleep(6)
        self.bucket.latency = 0

    def bucket_loses_answers(self) -> None:
        losses = random.Random(self.dice.random())
        self.bucket.loses_answer = lambda: losses.random() < 0.2
        time.sleep(6)
        self.bucket.loses_answer = lambda: False

    def leader_killed_mid_put(self) -> None:
        """The last writes of the leader arrive while its successor takes over."""
        leader = self.cluster.leader()
        self.bucket.latency = self.dice.uniform(1, 4)
        time.sleep(0.5)
        self.cluster.signal(leader, signal.SIGKILL)
        self.bucket.latency = 0
        self.cluster.wait_ended(leader)
        self.cluster.start(leader)

    def leader_cut_off_bucket(self) -> None:
        """The leader reaches the other nodes, but neither the bucket nor a client."""
        self.net.cut([self.cluster.leader()], [network.OUTSIDE])
        time.sleep(self.dice.choice([2, 6, 14]))
