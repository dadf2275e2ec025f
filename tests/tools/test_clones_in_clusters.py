"""Clones, imports and the past on three nodes that fail, with local stores, a shared directory and a bucket, and on query nodes."""

import os
import random
import subprocess
import threading
import time

import psycopg
import pytest
from harness import lineage, nodes, runs, servers


@pytest.fixture(params=["local", "directory", "bucket"])
def options(request, tmp_path, monkeypatch):
    if request.param == "local":
        yield []
    elif request.param == "directory":
        yield ["--object-store", f"file://{tmp_path}/objects"]
    else:
        with servers.s3(os.environ["QUIVER_S3_SERVER"], tmp_path) as (_, environment):
            for name, value in environment.items():
                monkeypatch.setenv(name, value)
            yield ["--object-store", "s3://bucket/objects"]


def test_nothing_is_lost_and_nothing_is_left(options, tmp_path):
    rng = random.Random(runs.SEED)
    with nodes.cluster(nodes.binary(), str(tmp_path / "nodes"), options=options) as cluster:

        def connect(database, node=None):
            return psycopg.connect(cluster.conninfo(node or rng.choice([1, 2, 3])), dbname=database, autocommit=True)

        def objects():
            return [file for file in nodes.file_sizes(tmp_path) if "/objects/shards/" in str(file)]

        def work():
            is_awake.set()
            done = client.counts.total()
            cluster.wait_for("the client gets on", lambda: client.wrong or client.counts.total() > done + 10)

        is_awake = threading.Event()
        client = lineage.Lineage(connect, runs.SEED, lambda: is_awake.wait() and time.sleep(0.02))
        try:
            client.start()
            for turn in range(4):
                work()
                if turn == 2:
                    cluster.execute("ALTER DATABASE lineage SET quiver.history_retention = '1h'")
                    rows, [(then,)] = (client.acknowledged, cluster.execute("SELECT now()"))
                victim = cluster.leader() if turn % 2 else cluster.leader() % 3 + 1
                cluster.kill(victim)
                work()
                # Otherwise, the slower the machine is, the more shards there are to delete.
                is_awake.clear()
                cluster.execute("CHECKPOINT")
                cluster.start(victim)
                cluster.wait_whole(3)
        finally:
            is_awake.set()
            client.stop()
        client.finish()
        assert len(client.counts) == 8 and objects()
        for node in [1, 2, 3]:
            with connect("lineage", node) as connection:
                lineage.check(connection, client.acknowledged)
                past = connection.execute(f"SELECT count(*) FROM heir AS OF SYSTEM TIME '{then}'").fetchone()
                assert rows <= past[0] < client.acknowledged
                for begin in [["BEGIN AS OF SYSTEM TIME '{}'"], ["BEGIN", "SET TRANSACTION AS OF SYSTEM TIME '{}'"]]:
                    for statement in begin:
                        connection.execute(statement.format(then))
                    assert connection.execute("SELECT count(*) FROM heir").fetchone() == past
                    lineage.check(connection, rows)
                    connection.execute("COMMIT")
        for database in ["lineage", "branch", "imports"]:
            cluster.execute(f"DROP DATABASE IF EXISTS {database} WITH (FORCE)")
        # A follower looks for the leftovers of a crash when it starts, and then only every ten minutes.
        leader = cluster.leader()
        cluster.wait_for("the leader deletes", lambda: not any(f"/nodes/{leader}/" in str(it) for it in objects()))
        for node in set() if options else {1, 2, 3} - {leader}:
            cluster.terminate(node)
            cluster.start(node)
            cluster.wait_whole(3)
        cluster.wait_for("no object is left", lambda: not objects(), patience=240)


def test_query_nodes_and_the_archive_serve_clones(tmp_path):
    options = ["--object-store", f"file://{tmp_path}/store", "--memtable-size", "256kB"]
    search = "SELECT id FROM {} ORDER BY v <-> '[700.1,0,1]' LIMIT 2"
    with nodes.cluster(nodes.binary(), str(tmp_path / "nodes"), 1, options=options) as cluster:
        cluster.terminate(1)
        cluster.start(1, "--archive", str(tmp_path / "archive"))
        cluster.wait_for("the first backup", lambda: cluster.execute(f"SHOW BACKUPS IN '{tmp_path}/archive'"))
        cluster.add_stateless("query", 11)
        with cluster.connect() as connection:
            connection.execute("""ALTER DATABASE quiver SET quiver.history_retention = '1h';
                CREATE TABLE a AS SELECT g AS id, ARRAY[g, 0, 1]::vector(3) AS v FROM generate_series(1, 5000) g;
                CREATE INDEX ON a USING hnsw (v vector_l2_ops); SET quiver.spread_searches = on""")
            connection.execute("CREATE TABLE b CLONE a")
            past = f"a AS OF SYSTEM TIME '{connection.execute('SELECT now()').fetchone()[0]}'"
            connection.execute("DELETE FROM a WHERE id = 700")
            for table, nearest in [("a", [(701,), (699,)]), ("b", [(700,), (701,)]), (past, [(700,), (701,)])]:
                explain = f"EXPLAIN ANALYZE {search.format(table)}"
                cluster.wait_for(table, lambda it=explain: "query node" in str(connection.execute(it).fetchall()))
                assert connection.execute(search.format(table)).fetchall() == nearest
            connection.execute("DROP TABLE a")
        cluster.terminate(1)
    restore = ["restore", tmp_path / "archive", "--data-dir", tmp_path / "restored" / "1" / "data", "--to", "latest"]
    subprocess.run([nodes.binary(), *restore], check=True)
    with nodes.cluster(nodes.binary(), str(tmp_path / "restored"), 1) as cluster:
        assert cluster.execute(search.format("b")) == cluster.execute(search.format(past)) == [(700,), (701,)]
