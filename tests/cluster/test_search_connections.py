"""A query node serves a connection on a thread only while it is busy. That must hold up with certificates, pauses and many sessions."""

import concurrent.futures
import pathlib
import time
from collections.abc import Iterator

import psycopg
import pytest
from harness import nodes

QUERY_NODE, ROWS = 11, 2_000
# More than the threads of a query node.
SESSIONS = 80
NEAREST = "SELECT id, body FROM docs WHERE {} ORDER BY v <-> '[{},0]' LIMIT {}"


@pytest.fixture(scope="module", params=["plain", "certificates"])
def cluster(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[nodes.Cluster]:
    folder = tmp_path_factory.mktemp("connections")
    options = ["--object-store", f"file://{folder}/store"]
    if request.param == "certificates":
        authority = nodes.Cluster(nodes.binary(), str(folder))
        options += authority.certificates(authority.node(1))
    with nodes.cluster(nodes.binary(), str(folder / "nodes"), 1, options=options) as cluster:
        cluster.add_stateless("query", QUERY_NODE)
        cluster.execute(
            f"""CREATE TABLE docs AS SELECT id, repeat(md5(id::text), 50) AS body, ARRAY[id, 0]::vector(2) AS v
            FROM generate_series(1, {ROWS}) id"""
        )
        cluster.execute("VACUUM docs")
        yield cluster


def session(cluster: nodes.Cluster) -> psycopg.Connection:
    db = cluster.connect()
    db.execute("SET quiver.spread_searches = on")
    return db


def answered(cluster: nodes.Cluster) -> int:
    return cluster.stateless_states()[0][2]


def processor_seconds(node: nodes.Node) -> float:
    assert node.process is not None
    return time.clock_gettime(~node.process.pid << 3 | 2)


@pytest.mark.slow(share=2)
def test_long_requests_and_replies_arrive_after_pauses(cluster: nodes.Cluster) -> None:
    before, condition = answered(cluster), f"body <> '{'x' * 300_000}'"
    with session(cluster) as db:
        for pause in [0, 0, 0.05, 0, 0.2]:
            time.sleep(pause)
            found = db.execute(NEAREST.format(condition, 0, ROWS)).fetchall()
            assert [(id, len(body)) for id, body in found] == [(id + 1, 1_600) for id in range(ROWS)]
    cluster.wait_for("the query node has answered", lambda: answered(cluster) >= before + 5)


@pytest.mark.slow(share=2)
def test_more_sessions_than_threads_are_all_answered(cluster: nodes.Cluster) -> None:
    def search(id: int) -> list[int]:
        with session(cluster) as db:
            return [db.execute(NEAREST.format("true", id, 1)).fetchall()[0][0] for _ in range(5)]

    before, ids = answered(cluster), range(1, SESSIONS + 1)
    with concurrent.futures.ThreadPoolExecutor(SESSIONS) as pool:
        assert list(pool.map(search, ids)) == [[id] * 5 for id in ids]
    cluster.wait_for("the query node has answered", lambda: answered(cluster) >= before + SESSIONS)
    assert "WARN" not in pathlib.Path(cluster.stateless[QUERY_NODE].folder, "log").read_text()


@pytest.mark.slow(share=2)
def test_a_cancelled_search_stops_on_the_query_node(cluster: nodes.Cluster) -> None:
    node = cluster.stateless[QUERY_NODE]

    def is_idle() -> bool:
        before = processor_seconds(node)
        time.sleep(0.3)
        return processor_seconds(node) - before < 0.03

    cluster.execute("CREATE TABLE many AS SELECT id, '[0]'::vector(1) AS v FROM generate_series(1, 100000) id")
    cluster.execute("VACUUM many")
    # The gateway tests this filter on a small sample, and the query node needs a minute or more for all rows.
    slow = "SELECT id FROM many WHERE md5(repeat(id::text, 50000)) = '' ORDER BY v <-> '[0]' LIMIT 1"
    with session(cluster) as db, concurrent.futures.ThreadPoolExecutor(1) as pool:
        before, search = processor_seconds(node), pool.submit(db.execute, slow)
        try:
            cluster.wait_for("the query node is busy", lambda: processor_seconds(node) > before + 0.5, patience=60)
        finally:
            db.cancel_safe()
        assert isinstance(search.exception(), psycopg.errors.QueryCanceled)
    cluster.wait_for("the query node is idle", is_idle, patience=20)
