"""Three nodes over one bucket, whose server refuses, loses answers and hangs: what is acknowledged stays whole."""

import base64
import os
import random
import signal
import subprocess
import time

import prerequisites
import psycopg
import pytest
from harness import nodes, runs, servers

pytestmark = prerequisites.S3


@pytest.fixture(autouse=True)
def store(tmp_path, monkeypatch):
    with servers.s3(os.environ["QUIVER_S3_SERVER"], tmp_path) as (server, environment):
        for name, value in environment.items():
            monkeypatch.setenv(name, value)
        yield server


@pytest.mark.slow
def test_three_new_nodes_that_start_at_once_share_a_store(tmp_path):
    cluster = nodes.Cluster(nodes.binary(), str(tmp_path), options=["--object-store", "s3://bucket/new"])
    join = ",".join(f"{node.host}:{node.rpc}" for node in map(cluster.node, [1, 2, 3]))
    try:
        # The one that begins the cluster comes last.
        for number in [3, 2, 1]:
            cluster.start(number, "--join", join, joins=False)
        cluster.wait_whole(3)
    finally:
        cluster.stop()


@pytest.mark.slow
def test_a_store_in_trouble_loses_nothing(store, tmp_path):
    options = ["--object-store", "s3://bucket/prefix", "--memtable-size", "256kB"]

    def tell(words: str) -> None:
        print(words, file=store.stdin, flush=True)

    with nodes.cluster(nodes.binary(), str(tmp_path / "nodes"), options=options) as cluster:
        with cluster.connect() as connection:
            connection.execute("CREATE TABLE t (id int PRIMARY KEY, note text)")
        troubles = [
            lambda: None,
            lambda: tell("refuse 3000"),
            lambda: tell("lose 5"),
            lambda: store.send_signal(signal.SIGSTOP),
            lambda: cluster.kill(cluster.leader()),
        ]
        for turn, trouble in enumerate(troubles):
            trouble()
            rows = f"SELECT g, repeat('x', 500) FROM generate_series({turn * 3000 + 1}, {turn * 3000 + 3000}) g"
            cluster.wait_for(
                "rows", lambda rows=rows: cluster.connect().execute(f"INSERT INTO t {rows} ON CONFLICT DO NOTHING")
            )
            with cluster.connect() as connection:
                connection.execute("DELETE FROM t WHERE id %% 10 = %s", [turn])
            time.sleep(2)
            store.send_signal(signal.SIGCONT)
        for node in list(cluster.nodes.values()):
            if node.process is None:
                cluster.start(node.number)
        cluster.wait_whole(3)
        with cluster.connect() as connection:
            connection.execute("VACUUM FULL t")
            rows = connection.execute("SELECT count(*), count(DISTINCT id), sum(length(note)) FROM t").fetchone()
        kept = [id for id in range(1, 15001) if all(id % 10 != turn for turn in range((id - 1) // 3000, 5))]
        assert rows == (len(kept), len(kept), len(kept) * 500)


@pytest.mark.slow
def test_backups_in_a_bucket(store, tmp_path):
    """Made by a cluster that shares another prefix of it, one more after a kill in the midst of one, and restored."""
    options = ["--object-store", "s3://bucket/data", "--archive", "s3://bucket/backups"]
    with nodes.cluster(nodes.binary(), str(tmp_path / "nodes"), options=options) as cluster:
        with cluster.connect() as connection:
            connection.execute("CREATE TABLE t (id int PRIMARY KEY, note text)")
            connection.execute("INSERT INTO t SELECT g, repeat('x', 500) FROM generate_series(1, 20000) g")
            connection.execute("VACUUM t")
            connection.execute("BACKUP TO 's3://bucket/backups'")
            connection.execute("INSERT INTO t SELECT g, repeat('y', 500) FROM generate_series(20001, 40000) g")
            connection.execute("VACUUM t")
        asked = cluster.connect().pgconn
        asked.send_query(b"BACKUP TO 's3://bucket/backups'")
        time.sleep(0.05)
        leader = cluster.leader()
        cluster.kill(leader)
        asked.finish()
        cluster.wait_for("a backup", lambda: cluster.connect().execute("BACKUP TO 's3://bucket/backups'"))
        with cluster.connect() as connection:
            connection.execute("DELETE FROM t WHERE id % 2 = 0")
            names = [row[0] for row in connection.execute("SHOW BACKUPS").fetchall()]
            connection.execute("INSERT INTO t VALUES (0, NULL)")
            moment = connection.execute("SELECT clock_timestamp()").fetchone()[0]

            def is_archived() -> bool:
                archived = [row[2] for row in connection.execute("SHOW BACKUPS").fetchall()]
                return any(until and until > moment for until in archived)

            # An idle log is not sent again. This write may or may not be restored, so it changes no count.
            connection.execute("UPDATE t SET note = 'later' WHERE id = 0")
            cluster.wait_for("the archived log", is_archived)
    assert len(names) >= 2
    for name, moment, rows in [(names[-1], ["--backup", names[-1]], 40000), ("latest", ["--to", "latest"], 20001)]:
        folder = str(tmp_path / name)
        command = [nodes.binary(), "restore", "s3://bucket/backups", "--data-dir", f"{folder}/data"]
        subprocess.run([*command, *moment], check=True)
        with (
            servers.quiver(nodes.binary(), folder, has_nodes=False) as restored,
            psycopg.connect(host=restored.host, port=restored.port, user="quiver", dbname="quiver") as connection,
        ):
            assert connection.execute("SELECT count(*) FROM t").fetchone() == (rows,)


@pytest.mark.long
def test_the_cache_of_a_replica_returns_to_its_bound(tmp_path):
    bound, dice = 2 << 20, random.Random(runs.SEED)
    options = ["--object-store", "s3://bucket/cached", "--cache-size", "2MB"]
    with nodes.cluster(nodes.binary(), str(tmp_path / "nodes"), count=1, options=options) as cluster:
        connection = cluster.connect()
        tables = [f"t{number}" for number in range(6)]

        def cached() -> int:
            return sum(nodes.file_sizes(cluster.nodes[1].folder / "data" / "cache").values())

        def read(table: str) -> None:
            assert connection.execute(f"SELECT sum(length(note)) FROM {table}").fetchone() == (500 * 3200,)
            assert connection.execute(f"SELECT length(note) FROM {table} WHERE id = 7").fetchone() == (3200,)
            assert connection.execute(f"SELECT id FROM {table} ORDER BY v <-> '[9,0]' LIMIT 1").fetchone() == (9,)

        for table in tables:
            connection.execute(f"CREATE TABLE {table} (id int PRIMARY KEY, note text, v vector(2))")
            with connection.cursor().copy(f"COPY {table} FROM STDIN") as copy:
                for id in range(500):
                    copy.write_row((id, base64.b64encode(dice.randbytes(2400)).decode(), f"[{id},0]"))
            connection.execute(f"VACUUM {table}")
        for table in tables:
            read(table)
        assert cached() > bound
        cluster.wait_for("idle files have left", lambda: read(tables[0]) or cached() <= bound)
        for table in tables:
            read(table)
