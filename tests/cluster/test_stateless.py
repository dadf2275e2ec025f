"""Query nodes and data nodes: real processes that are added, killed and frozen while searches and jobs run."""

import contextlib
import os
import pathlib
import re
import shutil
import signal
import subprocess
import threading
import time
from collections.abc import Iterator

import numpy as np
import prerequisites
import psycopg
import pytest
from harness import nodes, runs, servers

DIM, ROWS = 16, 6_000
VECTORS = np.random.default_rng(1).normal(size=(ROWS, DIM)).round(3)


def text(vector: np.ndarray) -> str:
    return str(vector.tolist())


def load(connection: psycopg.Connection, table: str, ids: range) -> None:
    with connection.cursor().copy(f"COPY {table} (id, tenant, note, v) FROM STDIN") as copy:
        for id in ids:
            copy.write_row((id, id % 7, f"row {id}", None if id % 500 == 0 else text(VECTORS[id])))


def create(connection: psycopg.Connection, table: str, shards: int = 4, ty: str = "vector") -> None:
    columns = f"id int PRIMARY KEY, tenant int, note text, v {ty}({DIM})"
    connection.execute(f"CREATE TABLE {table} ({columns}) WITH (shards = {shards})")
    load(connection, table, range(ROWS - 100))
    connection.execute(f"VACUUM {table}")


def plan(connection: psycopg.Connection, query: str) -> str:
    return "\n".join(row[0] for row in connection.execute(f"EXPLAIN ANALYZE {query}"))


def asked(connection: psycopg.Connection, query: str) -> set[str]:
    """The query nodes that answer a search."""
    return set(re.findall(r"query node (\S+): segments=", plan(connection, query)))


def nearest(table: str, to: int, rest: str = "", k: int = 10) -> str:
    return f"SELECT id, note, v <-> '{text(VECTORS[to])}' AS d FROM {table} {rest} ORDER BY d LIMIT {k}"


@contextlib.contextmanager
def shared(folder: pathlib.Path, count: int, store: str | None = None) -> Iterator[nodes.Cluster]:
    options = ["--object-store", store or f"file://{folder}/store", "--memtable-size", "256kB"]
    with nodes.cluster(nodes.binary(), str(folder / "nodes"), count, options=options) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[nodes.Cluster]:
    with shared(tmp_path_factory.mktemp("shared"), 3) as cluster:
        with cluster.connect() as connection:
            create(connection, "docs")
            connection.execute("CREATE INDEX ON docs USING hnsw (v vector_l2_ops)")
        cluster.add_stateless("query", 11, 12, 13)
        yield cluster


@pytest.fixture
def session(cluster: nodes.Cluster) -> Iterator[psycopg.Connection]:
    """A session on a follower that spreads all searches."""
    follower = next(number for number in [1, 2, 3] if number != cluster.leader())
    with cluster.connect_follower(follower) as connection:
        connection.execute("SET quiver.spread_searches = on")
        cluster.wait_for("three query nodes answer", lambda: len(asked(connection, nearest("docs", 1))) == 3)
        yield connection


@pytest.mark.slow
def test_small_tables_are_not_spread_unless_the_session_says_so(session: psycopg.Connection) -> None:
    assert "cached=" in plan(session, nearest("docs", 1))
    for mode in ["auto", "off"]:
        session.execute(f"SET quiver.spread_searches = {mode}")
        assert not asked(session, nearest("docs", 1))


@pytest.mark.slow
def test_exact_searches_give_the_same_rows_as_without_query_nodes(session: psycopg.Connection) -> None:
    session.execute("SET enable_indexscan = off")
    queries = [
        nearest("docs", 1),
        nearest("docs", 2, "WHERE tenant = 3", 200),
        nearest("docs", 3, "WHERE note LIKE 'row 1_' OR id IN (500, 1000)", 50),
        nearest("docs", 4, "WHERE id < 0"),
        f"SELECT count(*) FROM (SELECT FROM docs ORDER BY v <=> '{text(VECTORS[5])}' LIMIT {ROWS}) x",
        f"SELECT * FROM docs ORDER BY v <#> '{text(VECTORS[6])}' LIMIT 5 OFFSET 5",
        "SELECT q.id, ARRAY(SELECT id FROM docs ORDER BY v <-> q.v LIMIT 3) FROM docs q WHERE id IN (2, 3) ORDER BY 1",
    ]

    def compare() -> None:
        for query in queries:
            session.execute("SET quiver.spread_searches = off")
            expected = session.execute(query).fetchall()
            session.execute("SET quiver.spread_searches = on")
            # The second time the nodes know the bitmaps.
            assert [session.execute(query).fetchall() for _ in range(2)] == [expected] * 2, query

    compare()
    session.execute("DELETE FROM docs WHERE id % 11 = 1")
    session.execute("UPDATE docs SET tenant = 3, note = 'changed' WHERE id % 97 = 2")
    compare()
    with session.transaction(force_rollback=True):
        load(session, "docs", range(ROWS - 100, ROWS))
        session.execute("DELETE FROM docs WHERE id % 2 = 0")
        session.execute("ALTER TABLE docs ADD COLUMN added int DEFAULT 7")
        compare()
        assert asked(session, queries[0])


@pytest.mark.slow
@pytest.mark.share(3)
@pytest.mark.parametrize(("ty", "method"), [("vector", "hnsw"), ("halfvec", "hnsw"), ("vector", "ivfflat")])
def test_indexes_find_as_much_as_without_query_nodes(session: psycopg.Connection, ty: str, method: str) -> None:
    table = f"{ty}_{method}"
    create(session, table, ty=ty)
    session.execute(f"CREATE INDEX ON {table} USING {method} (v {ty}_l2_ops)")
    session.execute("SET ivfflat.probes = 10")
    assert asked(session, nearest(table, 1))

    def found(mode: str, with_index: str) -> list[set[tuple]]:
        session.execute(f"SET quiver.spread_searches = {mode}; SET enable_indexscan = {with_index}")
        return [set(session.execute(nearest(table, to))) for to in range(1, 40)]

    exact = found("off", "off")
    alone, spread = (sum(map(len, map(set.intersection, exact, found(mode, "on")))) for mode in ["off", "on"])
    assert spread >= alone > 200


def test_no_answer_is_short_while_nodes_are_killed_frozen_and_added(
    cluster: nodes.Cluster, session: psycopg.Connection
) -> None:
    session.execute("SET enable_indexscan = off; SET quiver.spread_searches = off")
    queries = [nearest("docs", to, f"WHERE tenant <> {to}") for to in range(1, 6)]
    expected = [session.execute(query).fetchall() for query in queries]
    session.execute("SET quiver.spread_searches = on")
    is_over, rounds = threading.Event(), []

    def search() -> None:
        while not is_over.is_set():
            rounds.append(False)
            rounds[-1] = [session.execute(query).fetchall() for query in queries] == expected

    def go_on() -> None:
        done = len(rounds)
        cluster.wait_for("searches go on", lambda: len(rounds) > done + 2)

    searching = threading.Thread(target=search)
    searching.start()
    try:
        for number in [11, 12, 13]:
            go_on()
            cluster.kill(number)
        go_on()
        cluster.add_stateless("query", 11, 12, 13)
        go_on()
    finally:
        is_over.set()
        searching.join()
    assert all(rounds)
    cluster.wait_for("three query nodes answer", lambda: len(asked(session, queries[0])) == 3)
    cluster.signal(12, signal.SIGSTOP)
    try:
        shown = plan(session, queries[0])
        assert "segments_asked_again=" in shown and f":{cluster.stateless[12].rpc}:" not in shown
        assert [session.execute(query).fetchall() for query in queries] == expected
        cluster.wait_for("the frozen node is off the list", lambda: len(cluster.stateless_states()) == 2)
    finally:
        cluster.signal(12, signal.SIGCONT)
    cluster.wait_for("it is back", lambda: len(cluster.stateless_states()) == 3)


@pytest.mark.slow
def test_the_gateway_searches_what_a_stalled_node_does_not(tmp_path: pathlib.Path) -> None:
    with shared(tmp_path, 1) as cluster, cluster.connect() as connection:
        create(connection, "docs")
        expected = connection.execute(nearest("docs", 1)).fetchall()
        # A store that is the cluster's by its mark, and in which each read waits for ever.
        shutil.copytree(tmp_path / "store", tmp_path / "stalled")
        for file in nodes.file_sizes(tmp_path / "stalled" / "shards"):
            file.unlink()
            os.mkfifo(file)
        cluster.options = ["--object-store", f"file://{tmp_path}/stalled"]
        cluster.add_stateless("query", 11)
        connection.execute(f"SET quiver.spread_searches = on; SET statement_timeout = '{nodes.PATIENCE}s'")
        assert connection.execute(nearest("docs", 1)).fetchall() == expected
        assert len(cluster.stateless_states()) == 1


@pytest.mark.slow
def test_query_nodes_follow_a_new_leader(cluster: nodes.Cluster) -> None:
    leader = cluster.leader()
    cluster.kill(leader)
    cluster.wait_for("the next leader hears them", lambda: len(cluster.stateless_states()) == 3)
    cluster.start(leader)
    cluster.wait_whole(3)


def left_over(connection: psycopg.Connection, store: pathlib.Path) -> int:
    """Bytes of the segments' folder that no manifest names."""
    named = "SELECT pg_total_relation_size('docs')"
    return sum(nodes.file_sizes(store / "shards").values()) - int(connection.execute(named).fetchall()[0][0])


@pytest.mark.long
def test_data_nodes_build_indexes_and_another_one_goes_on_when_one_fails(tmp_path: pathlib.Path) -> None:
    with shared(tmp_path, 1) as cluster, cluster.connect() as connection:
        create(connection, "docs", shards=1)
        for turn, fault in enumerate([*runs.sized([], [None]), signal.SIGKILL, signal.SIGSTOP]):
            first, second = 11 + 2 * turn, 12 + 2 * turn
            connection.execute("DROP INDEX IF EXISTS graph")
            connection.execute("CREATE INDEX graph ON docs USING hnsw (v vector_l2_ops) WITH (ef_construction = 1000)")
            cluster.wait_for("all is settled", lambda: left_over(connection, tmp_path / "store") == 0)
            cluster.add_stateless("data", first, second)
            rewriting = threading.Thread(target=connection.execute, args=["VACUUM FULL docs"])
            files = nodes.file_sizes(tmp_path / "store" / "shards").keys()
            rewriting.start()
            if fault:
                # Of unused nodes the one with the least address comes first. It has written rows, and builds their graph.
                victim = min([first, second], key=lambda number: str(cluster.stateless[number].rpc))
                while rewriting.is_alive() and nodes.file_sizes(tmp_path / "store" / "shards").keys() <= files:
                    time.sleep(0.002)
                cluster.signal(victim, fault)
            rewriting.join()
            if fault:
                log = (cluster.nodes[1].folder / "log").read_text().splitlines()
                assert any("WARN" in line and f":{cluster.stateless[victim].rpc}" in line for line in log)
                cluster.signal(victim, signal.SIGCONT)
            cluster.wait_for("a data node has done it", lambda: any(row[-1] for row in cluster.stateless_states()))
            cluster.wait_for("no object is left over", lambda: left_over(connection, tmp_path / "store") == 0)
            assert connection.execute("SELECT count(*) FROM docs").fetchall() == [(ROWS - 100,)]
            assert connection.execute(nearest("docs", 1)).fetchall()[0][0] == 1
            assert connection.execute("SELECT pg_relation_size('graph')").fetchall()[0][0] > ROWS
            cluster.kill(first)
            cluster.kill(second)
            cluster.wait_for("both have gone", lambda: not cluster.stateless_states())


@pytest.mark.slow
def test_followers_with_disks_of_their_own_build_indexes(tmp_path: pathlib.Path) -> None:
    with nodes.cluster(nodes.binary(), str(tmp_path), options=["--memtable-size", "256kB"]) as cluster:
        with cluster.connect() as connection:
            create(connection, "docs", shards=1, ty="halfvec")
            connection.execute("CREATE INDEX ON docs USING hnsw (v halfvec_l2_ops) WHERE tenant > 0")
            connection.execute("DELETE FROM docs WHERE id % 10 = 9")
            before = cluster.execute("SELECT sum(jobs) FROM quiver.nodes")

            def a_follower_rewrites() -> bool:
                connection.execute("VACUUM FULL docs")
                return cluster.execute("SELECT sum(jobs) FROM quiver.nodes") > before

            cluster.wait_for("a follower has done a job", a_follower_rewrites)
        cluster.wait_whole(3)
        cluster.kill(cluster.leader())
        assert cluster.execute("SELECT count(*) FROM docs WHERE note <> ''") == [((ROWS - 100) * 9 // 10,)]
        assert cluster.execute(nearest("docs", 1, "WHERE tenant > 0"))[0][0] == 1


@pytest.mark.slow
@prerequisites.S3
def test_nodes_without_state_work_over_a_store_in_trouble(
    tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with servers.s3(os.environ["QUIVER_S3_SERVER"], tmp_path) as (store, environment):
        for name, value in environment.items():
            monkeypatch.setenv(name, value)
        with shared(tmp_path, 1, "s3://bucket/prefix") as cluster, cluster.connect() as connection:
            cluster.add_stateless("data", 11)
            create(connection, "docs")
            print("refuse 1000\nlose 3", file=store.stdin, flush=True)
            connection.execute("CREATE INDEX ON docs USING hnsw (v vector_l2_ops)")
            cluster.wait_for("the data node has done a job", lambda: cluster.stateless_states()[0][-1])
            connection.execute("SET enable_indexscan = off")
            expected = connection.execute(nearest("docs", 1)).fetchall()
            # Their caches hold one segment of four.
            cluster.add_stateless("query", 12, 13, options=["--cache-size", "1MB"])
            connection.execute("SET quiver.spread_searches = on")
            store.send_signal(signal.SIGSTOP)
            threading.Timer(2, store.send_signal, [signal.SIGCONT]).start()
            assert connection.execute(nearest("docs", 1)).fetchall() == expected
            assert asked(connection, nearest("docs", 1))


def test_a_query_node_exits_when_its_cluster_has_been_recovered(tmp_path: pathlib.Path) -> None:
    with shared(tmp_path, 1) as cluster:
        cluster.add_stateless("query", 11)
        cluster.terminate(1)
        directory = cluster.nodes[1].folder / "data"
        shutil.rmtree(directory)
        recover = [nodes.binary(), "recover", "--from-bucket", "--data-dir", str(directory)]
        subprocess.run([*recover, "--object-store", f"file://{tmp_path}/store"], check=True, timeout=60)
        cluster.start(1)
        assert cluster.stateless[11].process.wait(timeout=60) != 0
        assert "another cluster has taken over" in (cluster.stateless[11].folder / "log").read_text()
        cluster.add_stateless("query", 11)


def test_a_node_that_cannot_join_says_why(cluster: nodes.Cluster, tmp_path: pathlib.Path) -> None:
    def refusal(*options: str, folder: pathlib.Path = tmp_path / "own") -> str:
        command = [nodes.binary(), "start", "--role", "query", "--data-dir", str(folder), "--http", "127.0.0.1:0"]
        ended = subprocess.run(
            [*command, *options], capture_output=True, text=True, timeout=nodes.PATIENCE, check=False
        )
        assert ended.returncode == 1
        return ended.stderr

    join = ["--rpc", "127.0.0.1:0", "--join", f"127.0.0.1:{cluster.nodes[1].rpc}"]
    assert "needs --rpc and --join" in refusal()
    assert "needs --object-store" in refusal(*join)
    assert "belongs to a replica" in refusal(*join, *cluster.options, folder=cluster.nodes[1].folder / "data")
    with shared(tmp_path, 1) as other:
        assert "another cluster" in refusal(*join, *other.options)
