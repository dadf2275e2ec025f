"""Backups, the archive and cold reads against a bucket that is slow, append-only or out of order."""

import contextlib
import itertools
import os
import pathlib
import re
import shutil
import signal
import struct
import subprocess
import threading
import urllib.request
from collections.abc import Iterator
from dataclasses import dataclass

import psycopg
import pytest
from harness import servers, throttled_s3, waiting

BINARY = os.environ.get("QUIVER_BIN", "")
pytestmark = pytest.mark.skipif(not BINARY, reason="QUIVER_BIN names no binary")
ARCHIVE = "s3://bucket/archive"


@pytest.fixture
def bucket(tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[throttled_s3.Bucket]:
    with throttled_s3.bucket(tmp_path / "bucket") as running:
        for name, value in running.environment.items():
            monkeypatch.setenv(name, value)
        yield running


@dataclass
class Node:
    db: psycopg.Connection
    process: subprocess.Popen
    http: int

    def one(self, sql: str):
        return self.db.execute(sql).fetchone()[0]

    def metric(self, name: str) -> float:
        with urllib.request.urlopen(f"http://127.0.0.1:{self.http}/metrics") as answer:
            return float(re.search(f"^quiver_archive_{name} (.*)$", answer.read().decode(), re.MULTILINE)[1])

    def insert(self, first: int, rows: int) -> None:
        last = first + rows - 1
        self.db.execute(f"INSERT INTO t SELECT g, md5(g::text) FROM generate_series({first}, {last}) g")

    def wait_archived(self) -> None:
        """Waits until the archive has every change so far."""
        moment = self.one("SELECT clock_timestamp()")
        self.db.execute("COMMENT ON TABLE t IS 'archived'")
        waiting.until(
            "the log is archived", lambda: self.one(f"SELECT last_archived_time > '{moment}' FROM pg_stat_archiver")
        )

    def state(self) -> tuple:
        return self.db.execute("SELECT count(*), sum(id), max(body) FROM t").fetchone()


@contextlib.contextmanager
def started(folder: pathlib.Path, *options: str) -> Iterator[Node]:
    """A server that is killed at the end. A new one gets the table `t`."""
    http, is_new = servers.free_port(), not folder.exists()
    command = [BINARY, "start", "--data-dir", str(folder), "--listen", "127.0.0.1:0", "--http", f"127.0.0.1:{http}"]
    with open(f"{folder}.log", "a") as log:
        process = subprocess.Popen([*command, *options], stdout=subprocess.PIPE, stderr=log, text=True)
    try:
        host, port = servers.wait_until_ready(process, f"{folder}.log")
        with psycopg.connect(host=host, port=port, user="quiver", dbname="quiver", autocommit=True) as db:
            if "--archive" in options:
                waiting.until("the first backup", lambda: db.execute("SHOW BACKUPS").fetchall())
            if is_new:
                db.execute("CREATE TABLE t (id bigint PRIMARY KEY, body text)")
            yield Node(db, process, http)
    finally:
        process.kill()
        process.wait()


def run(*arguments: object) -> subprocess.CompletedProcess:
    return subprocess.run(
        [BINARY, *map(str, arguments)], check=False, capture_output=True, text=True, timeout=waiting.PATIENCE
    )


def restored(folder: pathlib.Path, *options: str, place: str = ARCHIVE) -> tuple:
    done = run("restore", place, "--data-dir", folder, *options)
    assert done.returncode == 0, done.stderr
    with started(folder) as node:
        return node.state()


@pytest.mark.long
def test_the_log_does_not_wait_for_objects(tmp_path, bucket):
    with started(tmp_path / "data", "--archive", ARCHIVE) as node:
        node.insert(0, 1000)
        node.db.execute("VACUUM t")
        waiting.until("archived objects", lambda: len(bucket.stored("/objects/")) >= 2)
        bucket.refusal = lambda kind, key: 403 if kind == "PUT" and "/objects/" in key else None
        for step in range(1, 4):
            node.insert(step * 1000, 1000)
            node.db.execute(f"DELETE FROM t WHERE id % 10 = {step}")
            node.db.execute("VACUUM FULL t" if step == 2 else "VACUUM t")
            node.db.execute(f"UPDATE t SET body = 'z{step}' WHERE id % 100 = 50")
        node.wait_archived()
        waiting.until("a refused object", lambda: node.one("SELECT last_failed_wal FROM pg_stat_archiver") == "objects")
        assert node.metric("object_lag_seconds") > 0
        before, moment = node.state(), node.one("SELECT clock_timestamp()").isoformat()
        node.wait_archived()
    assert restored(tmp_path / "killed", "--to", "latest") == before
    # The next start copies the objects that are still in use. Those that were merged meanwhile are gone for good.
    bucket.refusal = lambda _kind, _key: None
    with started(tmp_path / "data", "--archive", ARCHIVE) as node:
        live = {file.name for file in (tmp_path / "data").glob("objects/shards/**/*.parquet")}
        waiting.until(
            "the objects are archived",
            lambda: (
                live & {key.rpartition("/")[2] for key in bucket.stored()} and not node.metric("object_lag_seconds")
            ),
        )
        node.insert(9000, 10)
        node.wait_archived()
        node.wait_archived()
        after = node.state()
    assert restored(tmp_path / "later", "--to", "latest") == after
    assert restored(tmp_path / "earlier", "--to", moment) == before


@pytest.mark.slow
def test_an_outage_shows_and_stops_no_writer(tmp_path, bucket):
    with started(tmp_path / "data", "--archive", ARCHIVE) as node:
        node.wait_archived()
        assert node.db.execute("SELECT failed_count, last_failed_time FROM pg_stat_archiver").fetchone() == (0, None)
        bucket.refusal = lambda _kind, _key: 503
        node.insert(0, 100)
        waiting.until("a failure", lambda: node.one("SELECT failed_count FROM pg_stat_archiver"))
        node.insert(100, 100)
        assert node.metric("lag_seconds") > 5 and node.metric("failures_total") > 0
        assert node.metric("throttled_seconds_total") == 0
        bucket.refusal = lambda _kind, _key: None
        node.wait_archived()
        state = node.state()
    assert restored(tmp_path / "restored", "--to", "latest") == state


@pytest.mark.long
def test_writers_wait_for_an_archive_that_is_slower_than_they_are(tmp_path, bucket):
    with started(tmp_path / "data", "--archive", ARCHIVE) as node:
        bucket.latency, bucket.bandwidth, ids = 1.5, 2e6, itertools.count()

        def is_throttled() -> bool:
            node.db.execute("INSERT INTO t VALUES (%s, repeat('x', 400000))", [next(ids)])
            return node.metric("throttled_seconds_total") > 0

        waiting.until("writes are throttled", is_throttled)
        bucket.latency, bucket.bandwidth = 0.0, float("inf")
        node.wait_archived()
        assert node.metric("failures_total") == 0
        state = node.state()
    assert restored(tmp_path / "restored", "--to", "latest") == state


@pytest.mark.slow
def test_an_append_only_bucket_takes_backups_and_the_log(tmp_path, bucket):
    bucket.is_append_only = True
    with started(tmp_path / "data", "--archive", ARCHIVE) as node:
        for step in range(2):
            node.insert(step * 100, 100)
            node.db.execute("VACUUM FULL t")
            node.db.execute("BACKUP")
        node.insert(200, 100)
        node.wait_archived()
        assert node.metric("failures_total") == 0
        state = node.state()
    assert restored(tmp_path / "restored", "--to", "latest") == state
    assert not [request for request in bucket.requests if request.kind == "DELETE"]


@pytest.mark.slow
def test_a_restore_lists_only_the_log_behind_its_backup(tmp_path, bucket):
    bucket.page = 2
    with started(tmp_path / "data", "--archive", ARCHIVE) as node:
        for step in range(6):
            node.insert(step * 10, 10)
            node.wait_archived()
        node.db.execute("VACUUM t")
        earlier = len(bucket.stored("/log/"))
        first, last = node.one("SHOW BACKUPS"), node.one("BACKUP")
        node.insert(100, 10)
        node.wait_archived()
        state = node.state()
    bucket.requests.clear()
    assert restored(tmp_path / "last", "--backup", last, "--to", "latest") == state
    listings = [request for request in bucket.requests if request.kind == "LIST"]
    assert (
        sum(request.size for request in listings if "/backups/" not in request.key)
        <= len(bucket.stored("/log/")) - earlier + 1
    )
    assert restored(tmp_path / "first", "--backup", first, "--to", "latest") == state


@pytest.mark.slow
def test_retention_deletes_what_no_kept_backup_needs(tmp_path, bucket):
    with started(tmp_path / "data", "--archive", ARCHIVE, "--archive-retention", "2s") as node:
        node.insert(0, 100)
        node.db.execute("VACUUM t")
        node.wait_archived()
        waiting.until("a segment in the archive", lambda: bucket.stored(".parquet"))
        expiring = {*bucket.stored("/backups/"), bucket.stored("/log/")[0], *bucket.stored(".parquet")}
        node.db.execute("DELETE FROM t WHERE id < 50")
        node.db.execute("VACUUM FULL t")
        node.wait_archived()
        waiting.until("old backups are deleted", lambda: not expiring & set(bucket.stored()))
        assert node.metric("failures_total") == 0
        # A bucket that refuses to delete stops neither the archive nor the backups.
        bucket.is_append_only = True
        waiting.until(
            "a refused deletion", lambda: node.one("SELECT last_failed_wal FROM pg_stat_archiver") == "retention"
        )
        node.insert(100, 100)
        node.wait_archived()
        state, kept = node.state(), [row[0] for row in node.db.execute("SHOW BACKUPS")]
    for backup in [kept[0], kept[-1]]:
        assert restored(tmp_path / backup, "--backup", backup, "--to", "latest") == state


@pytest.mark.slow
def test_retention_deletes_although_backups_fail(tmp_path, bucket):
    with started(tmp_path / "data", "--archive", ARCHIVE) as node:
        node.wait_archived()
        newest = node.one("BACKUP")
    bucket.refusal = lambda kind, key: 403 if kind == "PUT" and "/backups/" in key else None
    with started(tmp_path / "data", "--archive", ARCHIVE, "--archive-retention", "1s") as node:
        waiting.until(
            "the older backup is deleted", lambda: [row[0] for row in node.db.execute("SHOW BACKUPS")] == [newest]
        )


def test_a_failed_backup_deletes_its_own_files(tmp_path, bucket):
    with started(tmp_path / "data") as node:
        node.db.execute(f"BACKUP TO '{ARCHIVE}'")
        stored = bucket.stored()
        node.insert(0, 100)
        node.db.execute("VACUUM t")
        bucket.refusal = lambda kind, key: 403 if kind == "PUT" and "/objects/" in key else None
        with pytest.raises(psycopg.Error):
            node.db.execute(f"BACKUP TO '{ARCHIVE}'")
        assert bucket.stored() == stored


@pytest.mark.slow
def test_credentials_in_urls_are_neither_shown_nor_stored(tmp_path, bucket):
    urls = ["s3://bucket/a?key=hush", "s3://key:hu/sh-hush@bucket/a", "https://127.0.0.1/a?sig=hush"]
    shown = []
    with (
        started(tmp_path / "data", "--session-options", "-c log_statement=all") as node,
        psycopg.connect(node.db.info.dsn, autocommit=True) as other,
    ):
        other.execute("CREATE EXTENSION IF NOT EXISTS pg_stat_statements")
        for url in urls:
            for sql in ["BACKUP TO '{}'", "SHOW BACKUPS IN '{}'", "RESTORE TABLE t FROM '{}' AS u", "BACKUP '{}'"]:
                with pytest.raises(psycopg.Error) as refused:
                    node.db.execute(sql.format(url))
                assert refused.value.sqlstate == ("42601" if sql == "BACKUP '{}'" else "22023")
                told = refused.value.diag
                shown += [told.message_primary, told.message_detail, told.message_hint]
                shown += other.execute("SELECT query FROM pg_stat_activity").fetchall()
        shown += other.execute("SELECT query FROM pg_stat_statements").fetchall()
        assert other.execute("SHOW BACKUPS").fetchall() == []
    for url in urls:
        for command in [["start", "--object-store"], ["start", "--archive"], ["restore"]]:
            done = run(
                *command, url, "--data-dir", tmp_path / "refused", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"
            )
            assert done.returncode == 1 and "invalid object store URL" in done.stderr, done.stderr
            shown.append(done.stderr)
            shutil.rmtree(tmp_path / "refused", ignore_errors=True)
    log = (tmp_path / "data.log").read_text()
    assert "BACKUP TO 's3://bucket/a?***'" in log and "BACKUP TO 's3://bucket/a?***'" in str(shown)
    assert "hush" not in f"{shown} {log} {bucket.requests}"
    assert not bucket.stored()


@pytest.mark.slow
def test_a_cold_table_warms_although_every_statement_times_out(tmp_path, bucket):
    options = ["--object-store", "s3://bucket/data"]
    with started(tmp_path / "data", *options) as node:
        node.insert(0, 20_000)
        node.db.execute("VACUUM FULL t")
        waiting.until("the replaced segment is deleted", lambda: len(bucket.stored(".parquet")) == 1)
        state, size = node.state(), sum(map(bucket.size, bucket.stored(".parquet")))
        node.process.send_signal(signal.SIGTERM)
        node.process.wait()
    shutil.rmtree(tmp_path / "data" / "cache")
    bucket.bandwidth = size / 4
    bucket.requests.clear()
    with started(tmp_path / "data", *options) as node:
        node.db.execute("SET statement_timeout = '1s'")
        answers = []

        def is_answered() -> bool:
            try:
                answers.append(node.state())
            except psycopg.errors.QueryCanceled:
                answers.append(None)
            return answers[-1] is not None

        waiting.until("an answer", is_answered)
    assert answers[0] is None and answers[-1] == state
    assert sum(request.size for request in bucket.requests if request.key.endswith(".parquet")) == size


@pytest.mark.slow
def test_the_log_outlasts_restarts_while_the_archive_is_down(tmp_path, bucket):
    with started(tmp_path / "data", "--archive", ARCHIVE) as node:
        node.wait_archived()
    bucket.refusal = lambda _kind, _key: 403
    for first in [0, 100]:
        with (
            servers.quiver(BINARY, str(tmp_path), has_nodes=False, options=["--archive", ARCHIVE]) as server,
            psycopg.connect(server.url(), dbname="quiver", autocommit=True) as db,
        ):
            db.execute(f"INSERT INTO t SELECT generate_series({first}, {first + 99})")
    bucket.refusal = lambda _kind, _key: None
    with started(tmp_path / "data", "--archive", ARCHIVE) as node:
        node.wait_archived()
        assert len(node.db.execute("SHOW BACKUPS").fetchall()) == 1, "the archive did not have to start over"
        assert node.db.execute(f"RESTORE TABLE t FROM '{ARCHIVE}' TO 'latest' AS back").statusmessage == "RESTORE 200"


def test_a_damaged_cached_file_does_not_reach_the_bucket(tmp_path, bucket):
    def damage() -> None:
        (file,) = (tmp_path / "data" / "cache").rglob("*.parquet")
        with file.open("r+b") as opened:
            opened.seek(opened.read().index(struct.pack("<f", 2000) * 32))
            opened.write(bytes(512))

    wrong = "SELECT count(*) FROM w WHERE v <> array_fill(id, ARRAY[32])::vector"
    with started(tmp_path / "data", "--object-store", "s3://bucket/data") as node:
        node.db.execute("CREATE TABLE w (id int, v vector(32))")
        node.db.execute("INSERT INTO w SELECT g, array_fill(g, ARRAY[32]) FROM generate_series(1, 3000) g")
        node.db.execute("VACUUM w")
        assert node.one(wrong) == node.one("SELECT quiver.verify_objects()") == 0
        damage()
        assert [node.one("SELECT quiver.verify_objects()"), node.one(wrong)] == [1, 0]
        for statement in ["VACUUM FULL w", "ALTER TABLE w ALTER id TYPE bigint USING id + 0"]:
            waiting.until("the old segment is gone", lambda: len(list(tmp_path.rglob("cache/**/*.parquet"))) == 1)
            assert node.one(wrong) == 0
            damage()
            node.db.execute(statement)
        assert node.one(wrong.replace("(id,", "(id::int,")) == 0
        node.db.execute("VACUUM w")
        for key in bucket.stored(".parquet"):
            bucket.objects[key] = [bucket.store(bytes(bucket.size(key)))]
        with pytest.raises(psycopg.errors.DataCorrupted, match="checksum"):
            node.one("SELECT quiver.verify_objects()")


@pytest.mark.slow
def test_cold_reads_hedge_a_stalled_request_and_hide_a_refusal(tmp_path, bucket):
    options, released, gets = ["--object-store", "s3://bucket/data"], threading.Event(), itertools.count()
    with started(tmp_path / "data", *options) as node:
        node.insert(0, 2000)
        node.db.execute("VACUUM t")
        expected = node.state()
    shutil.rmtree(tmp_path / "data" / "cache")

    def stall_the_first(kind: str, key: str) -> None:
        if kind == "GET" and "shards/" in key and next(gets) == 0:
            released.wait(waiting.PATIENCE)

    bucket.refusal = lambda kind, key: 403 if kind == "GET" and "shards/" in key else None
    with started(tmp_path / "data", *options) as node:
        with pytest.raises(psycopg.errors.IoError, match="refused a request") as raised:
            node.state()
        assert "127.0.0.1" not in str(raised.value) and "shards/" not in str(raised.value)
        bucket.refusal = stall_the_first
        # A request is only repeated after its deadline of 30 seconds.
        node.db.execute("SET statement_timeout = '25s'")
        assert node.state() == expected
        released.set()
