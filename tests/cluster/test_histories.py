"""Data folders that are older than their object store: they are refused, and no way of going on deletes what a later history wrote."""

import contextlib
import os
import pathlib
import shutil
import subprocess
from collections.abc import Iterator

import prerequisites
import psycopg
import pytest
from harness import nodes, servers


class Store:
    """An object store whose objects are files in a folder."""

    def __init__(self, url: str, folder: pathlib.Path) -> None:
        self.options, self.folder = ["--object-store", url], folder

    def segments(self) -> set[pathlib.Path]:
        return {file for file in nodes.file_sizes(self.folder) if file.suffix == ".parquet"}

    def forget(self, name: str) -> None:
        shutil.rmtree(self.folder / name)


@pytest.fixture
def store(request, tmp_path, monkeypatch) -> Iterator[Store]:
    if getattr(request, "param", "file") == "file":
        yield Store(f"file://{tmp_path}/store", tmp_path / "store")
        return
    (tmp_path / "store").mkdir()
    with servers.s3(os.environ["QUIVER_S3_SERVER"], tmp_path / "store") as (_, environment):
        for name, value in environment.items():
            monkeypatch.setenv(name, value)
        yield Store("s3://bucket/data", tmp_path / "store")


@pytest.fixture
def one(store, tmp_path) -> Iterator[nodes.Cluster]:
    """A stopped server with 1,000 rows in one segment, and a copy of its folder."""
    with nodes.cluster(nodes.binary(), str(tmp_path / "nodes"), count=1, options=store.options) as cluster:
        fill(cluster)
        cluster.terminate(1)
        cluster.copy_folder(1)
        yield cluster


def fill(cluster: nodes.Cluster) -> None:
    cluster.execute("CREATE TABLE t AS SELECT generate_series(1, 1000) AS id")
    cluster.execute("VACUUM t")


def merge(cluster: nodes.Cluster, store: Store) -> set[pathlib.Path]:
    """Adds a row and replaces all segments; returns the new ones."""
    before = store.segments()
    cluster.execute("INSERT INTO t VALUES (0)")
    cluster.execute("VACUUM FULL t")
    cluster.wait_for("one new segment", lambda: len(store.segments()) == 1 and not store.segments() & before)
    return store.segments()


def log(cluster: nodes.Cluster, number: int) -> str:
    return (cluster.nodes[number].folder / "log").read_text()


def recover(cluster: nodes.Cluster, number: int, *options: str) -> subprocess.CompletedProcess:
    folder = cluster.nodes[number].folder / "data"
    command = [cluster.binary, "recover", "--data-dir", str(folder), *cluster.options, *options]
    return subprocess.run(command, capture_output=True, text=True, check=False)


def swap_folders(cluster: nodes.Cluster) -> None:
    folder = cluster.nodes[1].folder
    for old, new in [("data", "other"), ("copy", "data"), ("other", "copy")]:
        (folder / old).rename(folder / new)


def assert_refused(cluster: nodes.Cluster) -> None:
    cluster.start(1)
    assert cluster.wait_ended(1) != 0
    assert "is older than its object store" in log(cluster, 1) and "quiver recover" in log(cluster, 1)


def work_on_new_tables(cluster: nodes.Cluster, store: Store) -> None:
    """Makes shards with the ids that a later history used, and waits until garbage collection has deleted their objects."""
    before = store.segments()
    for statement in ["CREATE TABLE own AS SELECT 1 AS id", "VACUUM own", "VACUUM FULL own", "DROP TABLE own"]:
        cluster.execute(statement)
    cluster.wait_for("garbage collection", lambda: store.segments() <= before)


@pytest.mark.slow
@pytest.mark.share(2)
@pytest.mark.parametrize("store", ["file", pytest.param("s3", marks=prerequisites.S3)], indirect=True)
def test_an_older_folder_is_refused_and_the_newest_one_goes_on(one, store):
    one.start(1)
    later = merge(one, store)
    one.kill(1)
    swap_folders(one)
    # Each attempt makes the older log longer.
    for _ in range(3):
        assert_refused(one)
    refused = recover(one, 1)
    assert refused.returncode != 0 and "--accept-missing" in refused.stderr
    assert store.segments() == later
    swap_folders(one)
    one.start(1)
    assert one.execute("SELECT count(id) FROM t") == [(1001,)]


@pytest.mark.slow
def test_a_folder_that_lacks_only_commits_is_refused_until_it_is_recovered(one):
    one.start(1)
    one.execute("INSERT INTO t VALUES (0)")
    one.terminate(1)
    swap_folders(one)
    assert_refused(one)
    assert recover(one, 1).returncode == 0
    one.start(1)
    assert one.execute("SELECT count(id) FROM t") == [(1000,)]


@pytest.mark.slow
def test_the_way_out_keeps_all_that_the_later_history_needs(one, store):
    one.start(1)
    one.execute("CREATE TABLE later AS SELECT generate_series(1, 7) AS id")
    one.execute("VACUUM later")
    one.terminate(1)
    later = store.segments()
    swap_folders(one)
    assert recover(one, 1).returncode != 0
    assert recover(one, 1, "--accept-missing").returncode == 0
    one.start(1)
    work_on_new_tables(one, store)
    one.execute("VACUUM FULL t")
    assert one.execute("SELECT count(id) FROM t") == [(1000,)]
    one.terminate(1)
    assert store.segments() > later
    # The operator finds the newer folder after all.
    swap_folders(one)
    assert recover(one, 1, "--accept-missing").returncode == 0
    one.start(1)
    assert one.execute("SELECT (SELECT count(id) FROM t), count(id) FROM later") == [(1000, 7)]
    one.terminate(1)
    store.forget("kept")
    one.start(1)
    one.wait_for("the objects are released", lambda: store.segments() == later)


@pytest.mark.slow
def test_a_store_of_a_release_without_records_loses_nothing(one, store):
    one.start(1)
    one.execute("INSERT INTO t VALUES (0)")
    one.execute("VACUUM FULL t")
    one.wait_for("one segment", lambda: len(store.segments()) == 1)
    one.terminate(1)
    later = store.segments()
    store.forget("history")
    for name in ["data", "copy"]:
        (one.nodes[1].folder / name / "HISTORY").unlink()
    swap_folders(one)
    assert_refused(one)
    assert store.segments() == later
    swap_folders(one)
    one.start(1)
    assert one.execute("SELECT count(id) FROM t") == [(1001,)]


@pytest.mark.slow
def test_of_two_servers_on_copies_of_one_folder_the_overtaken_one_stops(one, store):
    one.start(1)
    one.execute("SELECT 1")
    with one.frozen(1):
        one.copy_folder(1, of=2)
        one.start(2, joins=False)
        one.wait_for("the second server", lambda: one.connect(2))
        one.connect(2).execute("INSERT INTO t VALUES (0)")
        # With a single segment the second server has nothing left to merge and delete by itself.
        one.connect(2).execute("VACUUM FULL t")
        one.wait_for("one segment", lambda: len(store.segments()) == 1)
    later = store.segments()
    with contextlib.suppress(psycopg.Error), one.connect(1) as overtaken:
        overtaken.execute("DROP TABLE t")
    assert one.wait_ended(1) != 0
    assert "is older than its object store" in log(one, 1)
    assert store.segments() >= later
    assert one.connect(2).execute("SELECT count(id) FROM t").fetchone() == (1001,)


@pytest.mark.slow
@pytest.mark.share(2)
@pytest.mark.parametrize("store", ["file", pytest.param("s3", marks=prerequisites.S3)], indirect=True)
def test_recovering_a_node_that_missed_a_merge_deletes_nothing(store, tmp_path):
    with nodes.cluster(nodes.binary(), str(tmp_path / "nodes"), options=store.options) as cluster:
        left = next(number for number in [1, 2, 3] if number != cluster.leader())
        fill(cluster)
        cluster.wait_for("no lag", lambda: not any(lag for *_, lag, _ in cluster.states().values()))
        cluster.terminate(left)
        later = merge(cluster, store)
        refused = recover(cluster, left)
        assert refused.returncode != 0 and "nothing was changed" in refused.stderr
        cluster.start(left)
        cluster.wait_whole(3)
        assert cluster.connect(left).execute("SELECT count(id) FROM t").fetchone() == (1001,)
        cluster.terminate(left)
        later = merge(cluster, store)
        for node in cluster.running():
            cluster.kill(node.number)
        assert recover(cluster, left, "--accept-missing").returncode == 0
        cluster.start(left, joins=False)
        work_on_new_tables(cluster, store)
        cluster.execute("DROP TABLE t")
        work_on_new_tables(cluster, store)
        assert store.segments() >= later


@pytest.mark.slow
def test_older_copies_of_a_whole_cluster_do_not_serve(store, tmp_path):
    with nodes.cluster(nodes.binary(), str(tmp_path / "nodes"), options=store.options) as cluster:
        fill(cluster)
        for number in [1, 2, 3]:
            cluster.terminate(number)
        for number in [1, 2, 3]:
            cluster.copy_folder(number)
            cluster.start(number)
        later = merge(cluster, store)
        for number in [1, 2, 3]:
            cluster.kill(number)
        for number in [1, 2, 3]:
            cluster.restore_folder(number)
            cluster.start(number)
        cluster.wait_for(
            "two refusals", lambda: sum("is older than its object store" in log(cluster, it) for it in [1, 2, 3]) >= 2
        )
        assert store.segments() == later
