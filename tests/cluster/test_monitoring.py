"""The views show the metrics of all nodes and the storage of tables, and the default log records the events of a cluster."""

import json
import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import prerequisites
import psycopg
import pytest
from harness import metrics, nodes, servers


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp("monitoring")
    options = ["--log-format=json", f"--object-store=file://{folder}/store"]
    with nodes.cluster(nodes.binary(), str(folder), options=options) as started:
        started.add_stateless("query", 4)
        yield started


def follower(cluster: nodes.Cluster) -> int:
    return max(set(cluster.nodes) - {cluster.leader()})


def events(cluster: nodes.Cluster, start: str, **fields) -> list[dict]:
    """The lines in the logs of all replicas whose message begins with `start`, and that have these fields."""
    logs = ((node.folder / "log").read_text().split("\n")[:-1] for node in cluster.nodes.values())
    lines = (json.loads(line) for log in logs for line in log)
    return [line for line in lines if line["message"].startswith(start) and fields.items() <= line.items()]


def test_a_failed_login_is_logged_and_counted(cluster):
    name = 'a"\n{ s3://key:secret@bucket/'
    with pytest.raises(psycopg.OperationalError):
        psycopg.connect(cluster.conninfo(follower(cluster)), dbname=name, sslmode="disable")
    (line,) = events(cluster, "a login failed", level="WARN", user="quiver", state="3D000")
    assert line["database"].startswith('a"\n{') and "secret" not in str(line)
    assert cluster.execute("SELECT sum(value) FROM quiver.metrics WHERE name = 'quiver_failed_logins_total'") == [(1,)]


def test_the_views_have_the_metrics_of_every_node(cluster):
    with cluster.connect(follower(cluster)) as connection:
        for node in (cluster.nodes | cluster.stateless).values():
            served, own = metrics.of(node), f"address = '{node.host}:{node.rpc}'"
            names = connection.execute(f"SELECT name FROM quiver.metrics WHERE {own}")
            assert {name for (name,) in names} == {series.split("{")[0] for series in served}
            limit = connection.execute(f"SELECT limit_bytes FROM quiver.caches WHERE {own} AND cache = 'columns'")
            assert limit.fetchall() == [(served['quiver_cache_limit_bytes{cache="columns"}'],)]
        labelled = """SELECT count(*) FROM quiver.metrics WHERE labels = '{"kind":"ddl","le":"+Inf"}'"""
        assert connection.execute(labelled).fetchall() == [(3,)]


def test_the_storage_of_a_table_is_shown_to_roles_that_may_count_its_rows(cluster):
    with cluster.connect(follower(cluster)) as connection:

        def rows(query: str) -> list[tuple]:
            return connection.execute(query).fetchall()

        connection.execute("CREATE TABLE t (id int PRIMARY KEY, v vector(1)); CREATE ROLE ana")
        connection.execute("CREATE INDEX graph ON t USING hnsw (v vector_l2_ops)")
        connection.execute("INSERT INTO t SELECT n, ARRAY[n] FROM generate_series(1, 100) n")
        connection.execute("VACUUM t")
        connection.execute("INSERT INTO t VALUES (101), (102), (103)")
        connection.execute("DELETE FROM t WHERE id IN (1, 101)")
        assert rows("SELECT state, live_rows, dead_rows FROM quiver.segments") == [("sealed", 99, 1), ("growing", 2, 1)]
        assert rows("SELECT live_rows, growing_rows, segments, dead_rows FROM quiver.tables") == [(101, 2, 1, 2)]
        assert rows("SELECT ceil((bytes + growing_bytes - index_bytes) / 8192.0) * 8192 FROM quiver.tables") == rows(
            "SELECT pg_table_size('t')"
        )
        assert rows(
            "SELECT method, indexed_segments FROM quiver.indexes"
            " WHERE ceil(bytes / 8192.0) * 8192 = pg_relation_size(indexrelid) ORDER BY 1"
        ) == [("btree", 1), ("hnsw", 0)]
        assert rows("SELECT recall FROM quiver.measure_recall('graph', 2, 2, ef_search => '{10}')") == [(1,)]
        for change, is_shown in [
            ("", False),
            ("GRANT SELECT ON t TO ana", True),
            ("ALTER TABLE t ENABLE ROW LEVEL SECURITY", False),
            ("GRANT pg_monitor TO ana", True),
        ]:
            connection.execute(f"RESET ROLE; {change}; SET ROLE ana")
            for view in ["tables", "segments", "indexes"]:
                assert bool(rows(f"SELECT relid FROM quiver.{view}")) == is_shown, (change, view)


@pytest.mark.slow
def test_a_frozen_leader_causes_an_election_and_no_warning_about_clocks(cluster):
    leader, other = cluster.leader(), follower(cluster)
    term = max(line["term"] for line in events(cluster, "a leader was elected"))
    with cluster.frozen(leader):
        # A node that starts calls the frozen one, which reads that greeting seconds later.
        cluster.kill(other)
        cluster.start(other)
        cluster.wait_for(
            "an election", lambda: any(it["term"] > term for it in events(cluster, "a leader was elected"))
        )
        time.sleep(1.5)
    cluster.wait_for("the old leader follows", lambda: metrics.of(cluster.nodes[leader])["quiver_leader_changes_total"])
    cluster.wait_whole(3)
    assert events(cluster, "the clock") == []
    cluster.set_clock(slow := follower(cluster), -30)
    warning = f"the clock of node 127.0.0.1:{cluster.nodes[slow].rpc} is behind"
    cluster.wait_for("a true warning", lambda: events(cluster, warning))


def test_changes_of_membership_are_logged(cluster):
    assert events(cluster, "a node joined", node=3) and events(cluster, "a node joined", role="query")
    number = cluster.number_of(lost := follower(cluster))
    cluster.kill(lost)
    cluster.kill(4)
    cluster.wait_for("the silence", lambda: events(cluster, "a node has stopped reporting", node=number))
    cluster.execute(f"SELECT quiver.remove_node({number})")
    cluster.wait_for("the removal", lambda: events(cluster, "a node was removed", node=number))
    assert events(cluster, "a node left", role="query")


@prerequisites.S3
def test_a_job_is_listed_while_it_waits_for_the_bucket(tmp_path, monkeypatch):
    with servers.s3(os.environ["QUIVER_S3_SERVER"], tmp_path) as (s3, variables), ThreadPoolExecutor() as threads:
        for name, value in variables.items():
            monkeypatch.setenv(name, value)
        with nodes.cluster(nodes.binary(), str(tmp_path), 1, options=["--object-store=s3://bucket/data"]) as single:
            single.execute("CREATE TABLE t AS SELECT 1 AS n")
            s3.send_signal(signal.SIGSTOP)
            vacuum = threads.submit(single.execute, "VACUUM t")
            jobs = "SELECT kind, table_name FROM quiver.jobs"
            single.wait_for("the job", lambda: single.execute(jobs) == [("flush", "t")])
            s3.send_signal(signal.SIGCONT)
            vacuum.result()
            assert single.execute(jobs) == []
            cached = "SELECT c.bytes >= cached_bytes AND cached_bytes > 0 FROM quiver.tables, quiver.caches c"
            assert single.execute(f"{cached} WHERE cache = 'objects'") == [(True,)]
            served = metrics.of(single.nodes[1])
            assert served["quiver_object_store_requests_total"] > served["quiver_object_store_errors_total"] == 0
