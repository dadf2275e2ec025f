"""A session on a follower does not outlive a REVOKE, whatever its consistency level."""

import psycopg
import pytest
from harness import nodes

LEVELS = ["strong", "session", "bounded", "eventual"]


def reader_on(cluster: nodes.Cluster, number: int, level: str) -> psycopg.Connection:
    session = cluster.connect_follower(number)
    session.execute("SET ROLE reader")
    for _ in range(3):
        assert state_of_read(session) is None
    session.execute(f"SET quiver.consistency = '{level}'; SET quiver.max_staleness = '1h'")
    return session


def state_of_read(session: psycopg.Connection) -> str | None:
    try:
        session.execute("SELECT n FROM kept", prepare=True)
    except psycopg.Error as error:
        return error.sqlstate or "closed"
    return None


@pytest.fixture
def cluster(tmp_path):
    with nodes.cluster(nodes.binary(), str(tmp_path)) as started:
        started.execute("CREATE TABLE kept AS SELECT 1 AS n; CREATE ROLE reader; GRANT SELECT ON kept TO reader")
        started.wait_whole(3)
        yield started


def test_a_revoke_reaches_cached_plans_on_a_follower(cluster):
    follower = next(number for number in cluster.nodes if number != cluster.leader())
    sessions = [reader_on(cluster, follower, level) for level in LEVELS]
    cluster.execute("REVOKE SELECT ON kept FROM reader")
    assert state_of_read(sessions[0]) == "42501"
    cluster.wait_for("the refusals", lambda: all(state_of_read(it) == "42501" for it in sessions))


@pytest.mark.long
def test_a_follower_that_hears_of_no_changes_stops_answering(cluster):
    leader = cluster.leader()
    follower, other = (number for number in cluster.nodes if number != leader)
    sessions = [reader_on(cluster, follower, level) for level in LEVELS[1:]]
    cluster.kill(other)
    cluster.kill(leader)
    assert [state_of_read(it) for it in sessions] == [None] * len(sessions)
    cluster.wait_for("the refusals", lambda: all(state_of_read(it) for it in sessions))
