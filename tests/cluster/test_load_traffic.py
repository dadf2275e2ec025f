"""What the nodes ask of a bucket while segments are written, merged and deleted."""

import contextlib
import pathlib
from collections.abc import Iterator

import pytest
from harness import nodes, throttled_s3

FOLLOWER, DATA_NODE = 2, 11
# These rows take 32 MB.
ROWS, DIM, BATCHES = 4_000, 2_000, 8


@contextlib.contextmanager
def started(folder: pathlib.Path, *options: str) -> Iterator[tuple[nodes.Cluster, throttled_s3.Bucket]]:
    with throttled_s3.bucket(folder / "s3") as bucket:
        stored = ["--object-store", "s3://bucket/data", *options]
        with nodes.cluster(nodes.binary(), str(folder / "nodes"), 2, None, stored, bucket.environment) as cluster:
            assert cluster.leader() != FOLLOWER
            yield cluster, bucket


def load(cluster: nodes.Cluster) -> None:
    cluster.execute(f"CREATE TABLE t (id int PRIMARY KEY, v vector({DIM}))")
    for batch in range(BATCHES):
        ids = f"generate_series({batch}, {ROWS - 1}, {BATCHES})"
        cluster.execute(f"INSERT INTO t SELECT {ids}, array_fill(1, ARRAY[{DIM}])")
    cluster.execute("VACUUM t")


def cached_segments(node: nodes.Node) -> set[str]:
    return {file.name for file in nodes.file_sizes(node.folder / "data" / "cache") if file.suffix == ".parquet"}


def stored_segments(bucket: throttled_s3.Bucket) -> set[str]:
    return {key.rpartition("/")[2] for key in bucket.stored(".parquet")}


@pytest.mark.slow
def test_garbage_leaves_the_caches_and_the_bucket_with_few_requests(tmp_path: pathlib.Path) -> None:
    with started(tmp_path, "--memtable-size", "4MB") as (cluster, bucket):
        cluster.add_stateless("data", DATA_NODE)
        load(cluster)
        [(live,)] = cluster.execute("SELECT count(*) FROM quiver.segments")
        cluster.wait_for("garbage collection", lambda: len(stored_segments(bucket)) == live)
        follower, data_node = cluster.nodes[FOLLOWER], cluster.stateless[DATA_NODE]
        cluster.wait_for("the follower's cache", lambda: cached_segments(follower) == stored_segments(bucket))
        cluster.wait_for("the data node's cache", lambda: set() < cached_segments(data_node) <= stored_segments(bucket))
        objects = bucket.stored("shards/")
        bucket.requests.clear()
        cluster.execute("DROP TABLE t")
        cluster.wait_for("the removal of all objects", lambda: not bucket.stored("shards/"))
        # The leader prunes its history records and checkpoints at times of its own.
        assert 0 < sum(it.kind == "DELETE" and "shards/" in it.key for it in bucket.requests) < len(objects)


@pytest.mark.slow
def test_an_idle_follower_waits_before_it_downloads_a_new_segment(tmp_path: pathlib.Path) -> None:
    with started(tmp_path) as (cluster, bucket):
        load(cluster)
        cluster.wait_for("the follower's cache", lambda: cached_segments(cluster.nodes[FOLLOWER]))
        requests = [it for it in bucket.requests if it.key.endswith(".parquet")]
        uploaded = max(it.ended for it in requests if it.kind == "PUT")
        assert min(it.began for it in requests if it.kind == "GET") >= uploaded + 2
        total = cluster.connect_follower(FOLLOWER).execute("SELECT sum(cardinality(v::real[])) FROM t").fetchone()
        assert total == (ROWS * DIM,)
