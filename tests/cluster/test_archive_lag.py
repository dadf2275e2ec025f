"""A leader is killed while its archive has the log but lacks a segment. A restore has exactly the committed rows."""

import concurrent.futures
import contextlib
import os
import pathlib
import subprocess
from collections.abc import Iterator

import prerequisites
import pytest
from harness import nodes, s3_relay, servers, waiting
from test_archive_histories import now, wait_archived
from test_bypass import ROWS, SMALL, STREAMING, TABLE, add_streaming, copy, counter, lines

pytestmark = [pytest.mark.slow, prerequisites.S3]

ARCHIVE = "s3://bucket/archive"
OPTIONS = ["--object-store", "s3://bucket/data", "--archive", ARCHIVE]


@pytest.fixture
def s3(tmp_path: pathlib.Path) -> Iterator[dict[str, str]]:
    with servers.s3(os.environ["QUIVER_S3_SERVER"], tmp_path) as (_, environment):
        yield environment


def is_stored_segment(path: str) -> bool:
    return path.startswith("/bucket/data/shards/")


def is_archived_segment(path: str) -> bool:
    return path.startswith("/bucket/archive/") and "/objects/shards/" in path


def segments_of(paths: list[str]) -> set[str]:
    """The ids of the segments to which objects belong."""
    return {path.split("/")[-2] for path in paths}


def archived(folder: pathlib.Path) -> set[str]:
    return {path.parent.name for path in nodes.file_sizes(folder / "buckets" / "bucket" / "archive")}


@contextlib.contextmanager
def restored(folder: pathlib.Path, s3: dict[str, str]) -> Iterator[nodes.Cluster]:
    """A new server with everything that is archived."""
    data = folder / "restored" / "1" / "data"
    command = [nodes.binary(), "restore", ARCHIVE, "--data-dir", str(data), "--to", "latest"]
    done = subprocess.run(
        command, env=os.environ | s3, capture_output=True, text=True, timeout=nodes.PATIENCE, check=False
    )
    assert done.returncode == 0, done.stderr
    with nodes.cluster(nodes.binary(), str(folder / "restored"), 1, environment=s3) as cluster:
        yield cluster


def assert_restored(cluster: nodes.Cluster, table: str, expected: list[tuple]) -> None:
    """Checks a table of the restored server, and the result of RESTORE TABLE."""
    cluster.execute(f"RESTORE TABLE {table} FROM '{ARCHIVE}' TO 'latest' AS {table}_again")
    for name in [table, f"{table}_again"]:
        assert cluster.execute(summary(name)) == expected


def summary(table: str) -> str:
    return f"SELECT count(*), sum(hashtext(t::text)) FROM {table} t"


def test_an_upload_that_a_spill_overtook_is_restored_once(tmp_path: pathlib.Path, s3: dict[str, str]) -> None:
    options = [*OPTIONS, *SMALL, "--memtable-size", "1MB"]
    with (
        s3_relay.relay(s3) as leader,
        s3_relay.relay(s3) as gateway,
        concurrent.futures.ThreadPoolExecutor(1) as pool,
        nodes.cluster(nodes.binary(), str(tmp_path / "nodes"), 1, None, options, leader.environment) as cluster,
    ):
        cluster.environment = gateway.environment
        add_streaming(cluster)
        cluster.execute(f"{TABLE} WITH (shards = 1)")
        wait_archived(cluster)
        leader.hold(is_stored_segment)
        gateway.hold(is_stored_segment)
        with contextlib.closing(cluster.connect_follower(STREAMING)) as db:
            db.execute("BEGIN")
            # These rows are too many for the session's buffer. They go through the log, and the leader spills them.
            db.execute("INSERT INTO t SELECT -g, repeat('x', 100000) FROM generate_series(1, 50) g")
            waiting.until("the spill has begun", lambda: leader.held)
            copying = pool.submit(copy, db, lines(range(ROWS)))
            waiting.until("the upload has begun", lambda: gateway.held)
            (upload,) = segments_of(gateway.held)
            leader.hold(lambda path: is_archived_segment(path) and upload not in path)
            waiting.until("the spill is published", lambda: any(map(is_archived_segment, leader.held)))
            gateway.hold(lambda _path: False)
            assert copying.result(nodes.PATIENCE) == ROWS
            db.execute("COMMIT")
        # The upload succeeded but was stale, so the leader fetched its vectors.
        assert (counter(cluster, "failed_uploads_total"), counter(cluster, "fetched_vectors_total")) == (0, ROWS)
        expected = cluster.execute(summary("t"))
        wait_archived(cluster)
        cluster.kill(1)
    assert segments_of(leader.held).isdisjoint(archived(tmp_path)) and upload in archived(tmp_path)
    assert expected[0][0] == ROWS + 50
    with restored(tmp_path, s3) as cluster:
        assert_restored(cluster, "t", expected)


def test_a_clone_gets_no_later_rows_from_a_segment_that_was_split(tmp_path: pathlib.Path, s3: dict[str, str]) -> None:
    options, segments = ([*OPTIONS, "--memory-limit", "128MB"], "SELECT live_rows FROM quiver.segments")
    with (
        s3_relay.relay(s3) as leader,
        nodes.cluster(nodes.binary(), str(tmp_path / "nodes"), 1, None, options, leader.environment) as cluster,
    ):
        wait_archived(cluster)
        cluster.execute("ALTER DATABASE quiver SET quiver.history_retention = '1h'")
        cluster.execute("CREATE TABLE t (id int PRIMARY KEY, x sparsevec(10)) WITH (shards = 1)")
        cluster.execute("INSERT INTO t SELECT generate_series(1, 10000)")
        moment, earlier = now(cluster), cluster.execute(summary("t"))
        cluster.execute("INSERT INTO t SELECT generate_series(10001, 24000)")
        cluster.execute("VACUUM FULL t")
        assert cluster.execute(segments) == [(24_000,)]
        cluster.execute("BACKUP")
        wait_archived(cluster)
        leader.hold(is_archived_segment)
        # This index does not fit the memory limit, so the segment is split. Its second half has only later rows.
        cluster.execute("CREATE INDEX ON t USING hnsw (x sparsevec_ip_ops)")
        assert cluster.execute(segments) == [(12_000,)] * 2
        cluster.execute(f"CREATE TABLE past CLONE t AS OF SYSTEM TIME '{moment}'")
        cluster.execute("CREATE TABLE nested CLONE past")
        assert cluster.execute(summary("past")) == earlier
        whole = cluster.execute(summary("t"))
        wait_archived(cluster)
        waiting.until("the halves are held back", lambda: leader.held)
        cluster.kill(1)
    assert segments_of(leader.held).isdisjoint(archived(tmp_path))
    with restored(tmp_path, s3) as cluster:
        for table, expected in [("past", earlier), ("nested", earlier), ("t", whole)]:
            assert_restored(cluster, table, expected)
        # The key of a later row is free in the clone.
        assert cluster.execute("INSERT INTO past VALUES (24000) RETURNING id") == [(24_000,)]
