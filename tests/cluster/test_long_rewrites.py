"""A rewrite sends its rows to the other nodes, then builds an index for a long time, and names both in the end. What happens to the others meanwhile must
not cost the table when the leader's disk is lost right after."""

import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

import numpy as np
import pgvector.psycopg
import psycopg
import pytest
from harness import nodes, runs

DIMENSIONS = 256
# A rewrite has to last while two nodes start again.
SECONDS = 12
# How often the table may be doubled because the load on the machine has changed since the rewrite was timed.
DOUBLINGS_MAX = 3
COPY = "COPY docs FROM STDIN WITH (FORMAT BINARY)"


def objects(cluster: nodes.Cluster, number: int) -> set[str]:
    """Objects on a node's disk."""
    folder = cluster.nodes[number].folder / "data" / "objects" / "shards"
    return {file.name for file in nodes.file_sizes(folder)}


def rewrite(cluster: nodes.Cluster) -> float:
    begun = time.monotonic()
    with cluster.connect() as connection:
        connection.execute("VACUUM FULL docs")
    return time.monotonic() - begun


def add_rows(cluster: nodes.Cluster, count: int) -> None:
    vectors = np.random.default_rng([runs.SEED, cluster.rows]).standard_normal((count, DIMENSIONS)).astype(np.float32)
    with cluster.connect() as connection:
        pgvector.psycopg.register_vector(connection)
        with connection.cursor().copy(COPY) as copy:
            copy.set_types(["int4", "vector"])
            for row in enumerate(vectors, cluster.rows + 1):
                copy.write_row(row)
    cluster.rows += count


@pytest.fixture
def cluster(tmp_path) -> Iterator[nodes.Cluster]:
    """Three nodes with a table whose index takes a while."""
    with nodes.cluster(nodes.binary(), str(tmp_path), options=["--background-threads", "1"]) as cluster:
        with cluster.connect() as connection:
            connection.execute(f"CREATE TABLE docs (id int PRIMARY KEY, embedding vector({DIMENSIONS}))")
            connection.execute("CREATE INDEX ON docs USING hnsw (embedding vector_l2_ops)")
        cluster.rows = 0
        add_rows(cluster, 4000)
        while (took := rewrite(cluster)) < SECONDS:
            add_rows(cluster, int(cluster.rows * min(3, SECONDS / took)))
        cluster.wait_whole(3)
        yield cluster


def outlasts(cluster: nodes.Cluster, others: list[int], meanwhile: Callable[[list[int], set[str]], None]) -> bool:
    """Runs `meanwhile` during a rewrite, and returns whether the rewrite was still running afterwards."""
    before = set.union(*(objects(cluster, number) for number in cluster.nodes))

    def written() -> set[str]:
        # On a busy machine, one follower may still be receiving a file that the other has.
        return set.intersection(*(objects(cluster, other) for other in others)) - before

    with ThreadPoolExecutor(1) as pool:
        rewriting = pool.submit(rewrite, cluster)
        cluster.wait_for("rows on both followers", written)
        time.sleep(1)
        meanwhile(others, written())
        is_running = not rewriting.done()
        rewriting.result()
    return is_running


def lose_leader_after_rewrite(cluster: nodes.Cluster, meanwhile: Callable[[list[int], set[str]], None]) -> None:
    """Does something to the followers between the end of the rows and the publish; then the leader goes, with its disk."""
    leader = cluster.leader()
    others = [number for number in cluster.nodes if number != leader]
    rows_max = cluster.rows << DOUBLINGS_MAX
    while not outlasts(cluster, others, meanwhile):
        assert cluster.rows < rows_max, "the rewrite was too short to show anything"
        add_rows(cluster, cluster.rows)
        # Otherwise a flush of the new rows could be taken for the files of the next rewrite.
        rewrite(cluster)
        cluster.wait_whole(3)
    cluster.kill(leader)
    cluster.lose_disk(leader)
    cluster.wait_for("another leader", lambda: cluster.connect(*others).execute("SELECT 1"))
    # By then it would have deleted what the rewrite has replaced.
    time.sleep(3)
    with psycopg.connect(cluster.conninfo(*others), autocommit=True) as connection:
        found = connection.execute("SELECT count(*), count(embedding), max(id) FROM docs").fetchone()
        assert found == (cluster.rows, cluster.rows, cluster.rows)
        nearest = "SELECT id FROM docs ORDER BY embedding <-> (SELECT embedding FROM docs WHERE id = 5) LIMIT 10"
        assert len(connection.execute(nearest).fetchall()) == 10


@pytest.mark.long
def test_what_is_being_written_is_no_stray(cluster):
    def restart_later(others: list[int], written: set[str]) -> None:
        """Two hours later by their clocks they start again, and look for what nobody needs."""
        for other in others:
            cluster.set_clock(other, 7200)
            cluster.kill(other)
            cluster.start(other)
            cluster.wait_for("the node", lambda other=other: cluster.connect(other).execute("SELECT 1"))
        time.sleep(2)
        for other in others:
            assert written <= objects(cluster, other)

    lose_leader_after_rewrite(cluster, restart_later)


@pytest.mark.long
def test_a_publish_names_what_a_majority_has_then(cluster):
    def replace(others: list[int], _written: set[str]) -> None:
        for other in others:
            cluster.replace(other)
            cluster.wait_whole(3)

    lose_leader_after_rewrite(cluster, replace)


@pytest.mark.slow
def test_what_came_to_nothing_is_deleted_everywhere(tmp_path):
    with nodes.cluster(nodes.binary(), str(tmp_path)) as cluster:
        with cluster.connect() as connection:
            connection.execute("CREATE TABLE t (id int PRIMARY KEY, note text)")
            connection.execute("INSERT INTO t SELECT g, md5(g::text) FROM generate_series(1, 5000) g")
            connection.execute("VACUUM t")
        leader = cluster.leader()
        other = next(number for number in cluster.nodes if number != leader)
        cluster.wait_for("copies", lambda: objects(cluster, other) == objects(cluster, leader))
        folder = cluster.nodes[other].folder / "data" / "objects" / "shards"
        some = next(file for file in folder.rglob("*") if file.is_file())
        stray = some.with_name("1-data-left-over.parquet")
        stray.write_bytes(b"rows of a job that was cut off")
        cluster.terminate(other)
        cluster.start(other)
        cluster.wait_for("the stray is gone", lambda: not stray.exists())
        assert some.exists()
