"""An archive whose log was interrupted: a restore has the rows of one history, and says truthfully where the log ends."""

import pathlib
import subprocess
from collections.abc import Iterator

import psycopg
import pytest
from harness import nodes, servers


@pytest.fixture
def one(tmp_path: pathlib.Path) -> Iterator[nodes.Cluster]:
    """A server that is not started yet."""
    cluster = nodes.Cluster(nodes.binary(), str(tmp_path / "nodes"))
    try:
        yield cluster
    finally:
        cluster.stop()


def now(cluster: nodes.Cluster) -> str:
    return str(cluster.execute("SELECT clock_timestamp()::text")[0][0])


def insert(cluster: nodes.Cluster, ids: range) -> None:
    for number in ids:
        cluster.execute(f"INSERT INTO t VALUES ({number})")


def wait_archived(cluster: nodes.Cluster) -> None:
    """Waits until a piece of the log that is newer than this call is in the archive."""
    is_archived = f"SELECT last_archived_time > '{now(cluster)}' FROM pg_stat_archiver"

    def write_and_look() -> bool:
        cluster.execute("CREATE TABLE passing (); DROP TABLE passing")
        return cluster.execute(is_archived) == [(True,)]

    cluster.wait_for("the archive", write_and_look)


def restore(place: pathlib.Path, folder: pathlib.Path, moment: str) -> str:
    command = [nodes.binary(), "restore", str(place), "--data-dir", str(folder / "data"), "--to", moment]
    done = subprocess.run(command, capture_output=True, text=True, timeout=nodes.PATIENCE, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


def assert_copy_is_restored(cluster: nodes.Cluster, place: pathlib.Path, folder: pathlib.Path) -> None:
    """Puts the copy back, lets its log outgrow the archived one in every group, archives it, and expects a restore to have exactly its rows."""
    cluster.restore_folder(1)
    cluster.start(1)
    for number in range(20):
        cluster.execute(f"CREATE TABLE passing (); DROP TABLE passing; INSERT INTO t VALUES ({number})")
        cluster.execute(f"CREATE TYPE kind{number} AS ENUM ()")
    cluster.kill(1)
    cluster.start(1, "--archive", str(place))
    wait_archived(cluster)
    cluster.terminate(1)
    restore(place, folder, "latest")
    with (
        servers.quiver(nodes.binary(), str(folder)) as server,
        psycopg.connect(server.url(), dbname="quiver") as db,
    ):
        assert db.execute("SELECT id FROM t ORDER BY id").fetchall() == [(number,) for number in range(20)]


@pytest.mark.slow
def test_an_older_copy_does_not_continue_the_log_of_a_later_history(one: nodes.Cluster, tmp_path: pathlib.Path) -> None:
    place = tmp_path / "archive"
    one.start(1, "--archive", str(place))
    one.execute("CREATE TABLE t (id int)")
    wait_archived(one)
    one.kill(1)
    one.copy_folder(1)
    one.start(1, "--archive", str(place))
    insert(one, range(100, 103))
    wait_archived(one)
    one.kill(1)
    assert_copy_is_restored(one, place, tmp_path / "restored")


@pytest.mark.slow
def test_the_log_does_not_continue_a_backup_of_another_copy(one: nodes.Cluster, tmp_path: pathlib.Path) -> None:
    place = tmp_path / "archive"
    one.start(1)
    one.execute("CREATE TABLE t (id int)")
    one.kill(1)
    one.copy_folder(1)
    one.start(1)
    insert(one, range(100, 101))
    one.execute(f"BACKUP TO '{place}'")
    one.kill(1)
    assert_copy_is_restored(one, place, tmp_path / "restored")


def test_a_restore_says_that_the_log_ends_only_if_it_does(one: nodes.Cluster, tmp_path: pathlib.Path) -> None:
    place = tmp_path / "archive"
    one.start(1, "--archive", str(place))
    one.execute("CREATE TABLE t (id int)")
    wait_archived(one)
    within = now(one)
    insert(one, range(1))
    one.terminate(1)
    one.start(1)
    after = now(one)
    assert "no later change" not in restore(place, tmp_path / "within", within)
    assert restore(place, tmp_path / "after", after).endswith("the archive contains no later changes\n")
    one.execute(f"BACKUP TO '{place}'")
    with pytest.raises(psycopg.errors.InvalidParameterValue, match="has a gap at the requested time"):
        one.execute(f"RESTORE TABLE t FROM '{place}' TO '{after}' AS back")
    first = min(id_ for id_, *_ in one.execute(f"SHOW BACKUPS IN '{place}'"))
    with pytest.raises(psycopg.errors.InvalidParameterValue, match="has a gap at the requested time"):
        one.execute(f"RESTORE TABLE t FROM '{place}' BACKUP '{first}' TO '{after}' AS back")


def test_a_named_backup_looks_past_later_ones(one: nodes.Cluster, tmp_path: pathlib.Path) -> None:
    place = tmp_path / "archive"
    one.start(1, "--archive", str(place))
    one.execute("CREATE TABLE t (id int)")
    wait_archived(one)
    first, second = (one.execute(f"BACKUP TO '{place}'")[0][0] for _ in range(2))
    insert(one, range(1))
    wait_archived(one)
    one.terminate(1)
    one.start(1)
    insert(one, range(1, 2))
    in_gap = now(one)
    one.execute(f"BACKUP TO '{place}'")
    with pytest.raises(psycopg.errors.InvalidParameterValue, match="has a gap at the requested time"):
        one.execute(f"RESTORE TABLE t FROM '{place}' BACKUP '{first}' TO '{in_gap}' AS back")
    next(place.glob(f"*/backups/{second}/backup")).write_bytes(b"damaged")
    one.execute(f"RESTORE TABLE t FROM '{place}' BACKUP '{first}' TO 'latest' AS back")
    assert one.execute("SELECT id FROM back") == [(0,)]


def test_a_restore_to_latest_warns_if_it_stops_at_a_gap(one: nodes.Cluster, tmp_path: pathlib.Path) -> None:
    place = tmp_path / "archive"
    one.start(1, "--archive", str(place))
    one.execute("CREATE TABLE t (id int)")
    wait_archived(one)
    first = one.execute("SHOW BACKUPS")[0][0]

    def warnings(name: str) -> list[str]:
        notices: list[str] = []
        with one.connect(1) as db:
            db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
            db.execute(f"RESTORE TABLE t FROM '{place}' BACKUP '{first}' TO 'latest' AS {name}")
        return notices

    assert warnings("before_gap") == []
    one.terminate(1)
    one.start(1)
    insert(one, range(1))
    later = one.execute(f"BACKUP TO '{place}'")[0][0]
    (warning,) = warnings("after_gap")
    assert warning.startswith("changes after ") and f"restore from backup {later} " in warning
    command = [nodes.binary(), "restore", place, "--data-dir", tmp_path / "data", "--backup", first, "--to", "latest"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=nodes.PATIENCE, check=True)
    assert f"warning: {warning}" in done.stderr
