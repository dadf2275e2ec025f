"""Quotas in a cluster: connections count on all nodes together, statements and memory on the node that runs them."""

import contextlib
import time
from collections.abc import Iterator

import psycopg
import pytest
from harness import nodes, runs
from psycopg import errors

RATE = 3


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[nodes.Cluster]:
    with nodes.cluster(nodes.binary(), str(tmp_path_factory.mktemp("quotas"))) as cluster:
        cluster.execute("CREATE TABLE written (n int PRIMARY KEY); GRANT ALL ON written TO PUBLIC")
        yield cluster


def connect(cluster: nodes.Cluster, number: int, role: str) -> psycopg.Connection:
    return psycopg.connect(cluster.conninfo(number), user=role, autocommit=True)


def a_follower(cluster: nodes.Cluster) -> int:
    leader = cluster.leader()
    return next(number for number in cluster.nodes if number != leader)


def until_refused(connection: psycopg.Connection, statement: str) -> int:
    """Runs a statement until it is refused, and checks that the quota had allowed each run."""
    begun = time.monotonic()
    for count in range(1000):
        try:
            connection.execute(statement)
        except errors.ConfigurationLimitExceeded:
            assert count <= RATE + RATE * (time.monotonic() - begun)
            return count
    raise AssertionError("nothing was refused")


def test_connections_count_on_all_nodes_together(cluster: nodes.Cluster) -> None:
    cluster.execute("CREATE ROLE few LOGIN CONNECTION LIMIT 3")
    with contextlib.ExitStack() as stack:
        for number in cluster.nodes:
            stack.enter_context(connect(cluster, number, "few"))
        for number in cluster.nodes:
            with pytest.raises(psycopg.OperationalError, match='too many connections for role "few"'):
                connect(cluster, number, "few")


def test_a_statement_counts_once_on_the_node_that_runs_it(cluster: nodes.Cluster) -> None:
    cluster.execute(f"CREATE ROLE slow LOGIN; ALTER ROLE slow SET quiver.role_max_statements_per_second = {RATE}")
    with cluster.connect_follower(a_follower(cluster), "slow") as connection:
        # libpq has run a query to see that this is a standby, and the quota needs a moment to recover from that.
        time.sleep(1 / RATE)
        # Forwarded statements use up the leader's quota, and leave all of the follower's for reads.
        assert until_refused(connection, "DELETE FROM written") >= RATE
        assert until_refused(connection, "SELECT count(*) FROM written") >= RATE
        time.sleep(1)
        connection.execute("BEGIN; INSERT INTO written VALUES (0)")
        until_refused(connection, "SELECT 1")
        connection.execute("ROLLBACK")
    assert cluster.execute("SELECT count(*) FROM written") == [(0,)]


def test_memory_is_limited_on_the_follower_and_on_the_leader(cluster: nodes.Cluster) -> None:
    cluster.execute("CREATE ROLE small LOGIN")
    with cluster.connect_follower(a_follower(cluster), "small") as connection:
        cluster.execute("ALTER ROLE small SET quiver.role_memory_limit = '1MB'")
        # After a strong read the follower has applied the change.
        connection.execute("SELECT count(*) FROM written")
        for statement in [
            "SELECT cardinality(array_agg(md5(n::text))) FROM generate_series(1, 200000) n",
            "INSERT INTO written SELECT n FROM generate_series(1, 50000) n",
        ]:
            with pytest.raises(errors.OutOfMemory, match='out of memory for role "small"'):
                connection.execute(statement)


@pytest.mark.parametrize("prepare", [True, False])
@pytest.mark.parametrize(
    "statement",
    [
        "SELECT cardinality(array_agg(md5(g::text))) FROM generate_series(1, 40000) g",
        "SELECT length(repeat('x', 4000000 + {})) / 100",
    ],
)
def test_a_follower_applies_a_quota_to_the_next_statement(
    cluster: nodes.Cluster, statement: str, prepare: bool
) -> None:
    cluster.execute("DROP ROLE IF EXISTS prompt; CREATE ROLE prompt LOGIN")
    with (
        cluster.connect(cluster.leader()) as admin,
        cluster.connect_follower(a_follower(cluster), "prompt") as connection,
    ):
        for turn in range(runs.sized(3, 10)):
            admin.execute("ALTER ROLE prompt SET quiver.role_memory_limit = '1GB'")
            assert connection.execute(statement.format(turn), prepare=prepare).fetchone() == (40000,)
            admin.execute("ALTER ROLE prompt SET quiver.role_memory_limit = '256kB'")
            with pytest.raises(errors.OutOfMemory):
                connection.execute(statement.format(turn + 10), prepare=prepare)
