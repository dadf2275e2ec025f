"""BM25 indexes on several nodes, and across crashes, backups and damage."""

import pathlib
import subprocess

import psycopg
import pytest
from harness import bm25, nodes

TABLE = "CREATE TABLE docs (id int PRIMARY KEY, body text) WITH (shards = 2)"
INDEX = "CREATE INDEX words ON docs USING bm25 (body) WITH (text_config = 'simple')"


def files(folder: pathlib.Path) -> list[pathlib.Path]:
    return [file for file in nodes.file_sizes(folder) if file.suffix == ".bm25"]


def change(connection: psycopg.Connection) -> None:
    connection.execute("DELETE FROM docs WHERE id % 13 = 1")
    bm25.load(connection, range(10_000, 10_200))


def test_all_nodes_give_the_same_scores(tmp_path: pathlib.Path) -> None:
    options = ["--object-store", f"file://{tmp_path}/store", "--memtable-size", "256kB"]
    with nodes.cluster(nodes.binary(), str(tmp_path / "nodes"), 3, options=options) as cluster:
        leader = cluster.leader()
        with cluster.connect(leader) as writer, cluster.connect(leader % 3 + 1) as follower:
            writer.execute(TABLE)
            bm25.load(writer, range(4000))
            writer.execute("VACUUM docs")
            cluster.add_stateless("data", 11)
            writer.execute(INDEX)
            writer.execute("VACUUM FULL docs")
            cluster.wait_for("the data node has worked", lambda: any(row[-1] for row in cluster.stateless_states()))
            change(writer)
            scores = bm25.check(writer)
            assert bm25.check(follower) == scores

            cluster.add_stateless("query", 12, 13)
            follower.execute("SET quiver.spread_searches = on")
            explain = f"EXPLAIN ANALYZE {bm25.search(bm25.WORDS[0])}"
            cluster.wait_for("query nodes answer", lambda: "query node" in str(follower.execute(explain).fetchall()))
            assert bm25.check(follower) == scores
            cluster.kill(12)
            assert bm25.check(follower) == scores

            cluster.wait_for("replaced files are deleted", lambda: len(files(tmp_path / "store")) == 2)
            writer.execute("DROP INDEX words")
            cluster.wait_for("the files of a dropped index are deleted", lambda: not files(tmp_path / "store"))


@pytest.mark.slow
def test_an_index_survives_a_crash_and_a_backup_and_reports_damage(tmp_path: pathlib.Path) -> None:
    with nodes.cluster(nodes.binary(), str(tmp_path / "nodes"), 1) as cluster:
        data = cluster.nodes[1].folder / "data"

        def restart() -> psycopg.Connection:
            cluster.start(1)
            cluster.wait_for("the node serves", lambda: cluster.connect().close() is None)
            return cluster.connect()

        with cluster.connect() as connection:
            connection.execute(TABLE)
            connection.execute(INDEX)
            bm25.load(connection, range(4000))
            connection.execute("VACUUM docs")
            change(connection)
            scores = bm25.check(connection)
        cluster.kill(1)
        with restart() as connection:
            assert bm25.check(connection) == scores
            connection.execute(f"BACKUP TO '{tmp_path}/backup'")
        cluster.terminate(1)
        cluster.lose_disk(1)
        subprocess.run([nodes.binary(), "restore", tmp_path / "backup", "--data-dir", data], check=True)
        with restart() as connection:
            assert bm25.check(connection) == scores
        cluster.terminate(1)

        for file in files(data):
            damaged = bytearray(file.read_bytes())
            damaged[len(damaged) // 2] ^= 1
            file.write_bytes(damaged)
        with restart() as connection:
            with pytest.raises(psycopg.errors.DataCorrupted, match=r"\.bm25"):
                connection.execute(bm25.search(bm25.WORDS[0]))
            connection.execute("REINDEX INDEX words")
            assert bm25.check(connection) == scores
