"""A follower whose machine was suspended must not believe that read leases and staleness bounds stood still with it."""

import concurrent.futures
import time

import pytest
from harness import nodes


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with nodes.cluster(nodes.binary(), str(tmp_path_factory.mktemp("suspend"))) as cluster:
        yield cluster


@pytest.mark.slow
@pytest.mark.parametrize(("level", "seconds"), [("strong", 0.1), ("bounded", 1.2)])
def test_a_read_after_a_suspend_is_as_fresh_as_its_level_promises(cluster, level, seconds):
    leader = cluster.leader()
    follower = next(number for number in cluster.nodes if number != leader)
    with (
        cluster.connect(leader) as writer,
        cluster.connect_follower(follower) as reader,
        concurrent.futures.ThreadPoolExecutor() as pool,
    ):
        writer.execute(f"CREATE TABLE {level} AS SELECT 0 AS n")
        reader.execute("SET quiver.max_staleness = '1s'")

        def read() -> int:
            return reader.execute(f"SELECT n FROM {level}", prepare=True).fetchone()[0]

        for n in range(1, 4):
            reader.execute("SET quiver.consistency = strong")
            # A busy follower gets a read lease.
            assert {read() for _ in range(50)} == {n - 1}
            reader.execute(f"SET quiver.consistency = {level}")
            with cluster.suspended(follower):
                writer.execute(f"UPDATE {level} SET n = {n}")
                time.sleep(seconds)
                answer = pool.submit(read)
                time.sleep(0.05)
            assert answer.result() == n
