"""The gateway makes a series itself, a batch at a time, even if query nodes compute its bounds. A LIMIT therefore ends it."""

from collections.abc import Iterator

import psycopg
import pytest
from harness import nodes
from test_stateless import asked, plan, shared

pytestmark = pytest.mark.slow

# No node could make a whole series of this length.
LONG = 10**12
RANKED = "SELECT n, rank() OVER (PARTITION BY id % 5 ORDER BY id) AS r FROM t"
OVER_QUERY_NODES = {
    "aggregate": "SELECT generate_series(1, max(n)) FROM t",
    "groups": "SELECT generate_series(1, sum(n)::bigint) FROM t GROUP BY id % 3",
    "group key": "SELECT generate_series(1, n) FROM t GROUP BY n",
    "window": f"SELECT generate_series(1, r * n) FROM ({RANKED}) ranked",
}
OTHERS = {
    "constant": f"SELECT generate_series(1, {LONG})",
    "scan": "SELECT generate_series(1, n) FROM t",
    "sorted scan": "SELECT generate_series(1, n) FROM t ORDER BY id % 7, id",
    "lateral": "SELECT g FROM (SELECT n FROM t GROUP BY n) bounds, generate_series(1, n) g",
    "join": f"SELECT g FROM generate_series(1, {LONG}) g JOIN t ON g = id",
}


@pytest.fixture(scope="module")
def session(tmp_path_factory: pytest.TempPathFactory) -> Iterator[psycopg.Connection]:
    with shared(tmp_path_factory.mktemp("series"), 1) as cluster, cluster.connect() as db:
        db.execute("CREATE TABLE t (id int PRIMARY KEY, n bigint) WITH (shards = 4)")
        db.execute(f"INSERT INTO t SELECT g, {LONG} FROM generate_series(1, 20000) g")
        db.execute("VACUUM t")
        cluster.add_stateless("query", 11, 12)
        db.execute(f"SET quiver.spread_scans = on; SET statement_timeout = '{nodes.PATIENCE}s'")
        cluster.wait_for("the query nodes answer", lambda: asked(db, "SELECT sum(id) FROM t"))
        yield db


@pytest.mark.parametrize("name", OVER_QUERY_NODES | OTHERS)
def test_a_limit_ends_a_long_series(session: psycopg.Connection, name: str) -> None:
    query = (OVER_QUERY_NODES | OTHERS)[name]
    assert session.execute(f"{query} LIMIT 3").fetchall() == [(1,), (2,), (3,)]


@pytest.mark.parametrize("name", OVER_QUERY_NODES)
def test_query_nodes_compute_only_the_bounds(session: psycopg.Connection, name: str) -> None:
    on_gateway, _, on_query_nodes = plan(session, f"{OVER_QUERY_NODES[name]} LIMIT 3").partition("Spread")
    assert "generate_series" in on_gateway
    assert "CollectionScan" in on_query_nodes and "generate_series" not in on_query_nodes
