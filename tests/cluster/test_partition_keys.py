"""Tables with a partition key: how much a tenant's search reads, after merges on data nodes, on query nodes, and after a crash."""

import pathlib

import numpy as np
import psycopg
import pytest
from harness import nodes

DIM, ROWS, TENANTS = 32, 12_000, 100
RANDOM = np.random.default_rng(1)
VECTORS = (RANDOM.normal(size=(ROWS, 6)) @ RANDOM.normal(size=(6, DIM))).round(3)
WEIGHTS = 1 / np.arange(1, TENANTS + 1) ** 1.5
TENANT = RANDOM.choice(TENANTS, size=ROWS, p=WEIGHTS / WEIGHTS.sum())
# The first has thousands of rows, the second a graph that is too small to be walked, and the others no graph.
SEARCHED = [0, 2, 9, 40]


def load(connection: psycopg.Connection, ids: range) -> None:
    with connection.cursor().copy("COPY docs FROM STDIN") as copy:
        for id in ids:
            copy.write_row((id, int(TENANT[id]), str(VECTORS[id].tolist())))
    connection.execute("VACUUM docs")


def search(tenant: int, to: int) -> str:
    return f"SELECT id FROM docs WHERE tenant = {tenant} ORDER BY v <-> '{VECTORS[to].tolist()}' LIMIT 10"


def plan(connection: psycopg.Connection, query: str) -> str:
    return "\n".join(row[0] for row in connection.execute(f"EXPLAIN ANALYZE {query}"))


def check(connection: psycopg.Connection, alive: np.ndarray) -> None:
    """Each tenant gets its own nearest rows, and a scan shows that they are stored together."""
    for tenant in SEARCHED:
        ids, right = np.nonzero(alive & (TENANT == tenant))[0], []
        for to in range(10):
            nearest = ids[np.argsort(((VECTORS[ids] - VECTORS[to]) ** 2).sum(axis=1))[:10]]
            found = [id for (id,) in connection.execute(search(tenant, to))]
            assert len(found) == len(nearest) and set(found) <= set(ids)
            right += [id in nearest for id in found]
        assert np.mean(right) >= 0.98, tenant
    rows = connection.execute("SELECT id, tenant FROM docs").fetchall()
    assert sorted(rows) == [(id, TENANT[id]) for id in np.nonzero(alive)[0]]
    assert [tenant for _, tenant in rows] == sorted(TENANT[alive])


@pytest.mark.slow
def test_merges_on_a_data_node_group_rows_and_a_crash_keeps_them(tmp_path: pathlib.Path) -> None:
    options = ["--object-store", f"file://{tmp_path}/store", "--memtable-size", "1MB"]
    with nodes.cluster(nodes.binary(), str(tmp_path / "nodes"), 1, options=options) as cluster:
        cluster.add_stateless("data", 11)
        cluster.add_stateless("query", 12)
        alive = np.arange(ROWS) % 11 != 0
        with cluster.connect() as connection:
            connection.execute(f"CREATE TABLE docs (id int PRIMARY KEY, tenant int, v vector({DIM}))")
            connection.execute("CREATE INDEX ON docs USING hnsw (v vector_l2_ops)")
            load(connection, range(ROWS // 2))
            # The segment that exists is regrouped without being asked for.
            connection.execute("ALTER TABLE docs SET (partition_key = tenant)")
            scan, grouped = "SELECT tenant FROM docs", [(it,) for it in sorted(TENANT[: ROWS // 2])]
            cluster.wait_for("the rows are grouped", lambda: connection.execute(scan).fetchall() == grouped)
            load(connection, range(ROWS // 2, ROWS))
            assert sum(jobs for *_, jobs in cluster.stateless_states() if jobs) >= 2
            # The graph of all rows would be walked as a filtered graph.
            assert "searched=[graph: 1" in plan(connection, search(0, 1))
            assert f"rows_visited={(TENANT == 40).sum()}" in plan(connection, search(40, 1)).replace(",", "").split()
            connection.execute("DELETE FROM docs WHERE id % 11 = 0")
            check(connection, alive)
            connection.execute("SET quiver.spread_searches = on")
            cluster.wait_for("the query node answers", lambda: "query node" in plan(connection, search(0, 1)))
            check(connection, alive)
        # The first start replays the log, and the second reads a checkpoint.
        for deleted in [1, 2]:
            cluster.kill(1)
            cluster.start(1)
            cluster.execute(f"DELETE FROM docs WHERE id = {deleted}")
            alive[deleted] = False
            with cluster.connect() as connection:
                check(connection, alive)
                connection.execute("CHECKPOINT")
