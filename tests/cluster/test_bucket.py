"""Servers that lose their data directories and continue from the bucket, with and without `--durability bucket`."""

import concurrent.futures
import contextlib
import datetime
import itertools
import os
import random
import re
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Iterator

import prerequisites
import psycopg
import pytest
from harness import metrics, nodes, runs, servers, throttled_s3, waiting

STORE = ["--object-store", "s3://bucket/data"]
DURABLE = [*STORE, "--durability", "bucket"]
TABLE = "CREATE TABLE t (id bigserial PRIMARY KEY, note text)"
FENCE_BYTES, LEASE_SECONDS = 76, 1


@pytest.fixture
def bucket(tmp_path, monkeypatch) -> Iterator[throttled_s3.Bucket]:
    with throttled_s3.bucket(tmp_path / "bucket") as running:
        for name, value in running.environment.items():
            monkeypatch.setenv(name, value)
        yield running


@pytest.fixture
def cluster(tmp_path) -> Iterator[nodes.Cluster]:
    """Has no running node yet."""
    cluster = nodes.Cluster(nodes.binary(), str(tmp_path / "nodes"))
    yield cluster
    cluster.stop()


def log(cluster: nodes.Cluster, number: int) -> str:
    return (cluster.nodes[number].folder / "log").read_text()


def serve(cluster: nodes.Cluster, number: int, *options: str) -> psycopg.Connection:
    """Starts a single server and connects to it."""
    process = cluster.start(number, *options, joins=False).process

    def connect() -> psycopg.Connection:
        assert process.poll() is None, log(cluster, number)
        return cluster.connect(number)

    return waiting.until(f"server {number}", connect, ignoring=(psycopg.OperationalError,))


def refusal(cluster: nodes.Cluster, number: int, *options: str) -> str:
    cluster.start(number, *options, joins=False)
    assert cluster.wait_ended(number) != 0
    return log(cluster, number)


def run_recover(cluster: nodes.Cluster, number: int) -> subprocess.CompletedProcess:
    command = [cluster.binary, "recover", "--from-bucket", "--data-dir", cluster.node(number).folder / "data", *STORE]
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=waiting.PATIENCE)


def recover(cluster: nodes.Cluster, number: int) -> datetime.datetime:
    """Fills a node's directory from the bucket, and returns the moment that the command prints."""
    done = run_recover(cluster, number)
    assert done.returncode == 0, done.stderr
    return datetime.datetime.fromisoformat(re.search("recovered all commits up to (.*)", done.stdout)[1])


def leads_after_transfer(cluster: nodes.Cluster, number: int) -> bool:
    address = f"{cluster.nodes[number].host}:{cluster.nodes[number].rpc}"
    cluster.execute(f"SELECT quiver.transfer_leadership(id) FROM quiver.nodes WHERE address = '{address}'")
    return cluster.leader() == number


def insert(db: psycopg.Connection) -> int:
    return db.execute("INSERT INTO t (note) VALUES (repeat('x', 2000)) RETURNING id").fetchone()[0]


def ids(db: psycopg.Connection) -> set[int]:
    return {id for (id,) in db.execute("SELECT id FROM t WHERE length(note) = 2000")}


def now(db: psycopg.Connection) -> datetime.datetime:
    return db.execute("SELECT clock_timestamp()").fetchone()[0]


@contextlib.contextmanager
def writing(conninfo: str, acknowledged: list[int], clients: int = 4) -> Iterator[None]:
    """Enters the block once some inserts are acknowledged. The block must end the sessions, for example with a kill."""

    def write() -> None:
        with contextlib.suppress(psycopg.OperationalError), psycopg.connect(conninfo, autocommit=True) as db:
            while not failed.is_set():
                acknowledged.append(insert(db))

    failed, wanted = threading.Event(), len(acknowledged) + 5 * clients
    with concurrent.futures.ThreadPoolExecutor(clients) as pool:
        writers = [pool.submit(write) for _ in range(clients)]
        try:
            waiting.until("acknowledged rows", lambda: len(acknowledged) >= wanted)
            yield
        except BaseException:
            failed.set()
            raise
        for writer in writers:
            writer.result(waiting.PATIENCE)


def test_an_empty_directory_starts_with_every_row_and_no_segment(bucket, cluster):
    db = serve(cluster, 1, *DURABLE)
    db.execute(f"{TABLE}; CREATE TABLE items (id int PRIMARY KEY, v vector(2)); CREATE ROLE reader")
    db.execute("INSERT INTO items SELECT g, ARRAY[g, 0] FROM generate_series(1, 500) g")
    db.execute("CREATE INDEX ON items USING hnsw (v vector_l2_ops)")
    db.execute("CHECKPOINT")
    # The log after the checkpoint replaces and deletes the segment that the checkpoint names.
    db.execute("DELETE FROM items WHERE id = 7")
    db.execute("VACUUM FULL items")
    acknowledged = []
    bucket.latency = 0.05
    with writing(cluster.conninfo(1), acknowledged, clients=8):
        cluster.kill(1)
    bucket.latency = 0
    bucket.requests.clear()
    db = serve(cluster, 2, *DURABLE)
    assert not [it for it in bucket.requests if it.kind == "GET" and "/shards/" in it.key]
    assert ids(db) >= set(acknowledged) and insert(db) > max(acknowledged)
    assert db.execute("SELECT id FROM items ORDER BY v <-> '[7.1,0]' LIMIT 2").fetchall() == [(8,), (6,)]
    db.execute("SET ROLE reader")


def test_concurrent_commits_share_a_write_and_stay_invisible_until_it_succeeds(bucket, cluster):
    db, released = serve(cluster, 1, *DURABLE), threading.Event()
    db.execute(TABLE)
    before = {insert(db)}
    sessions = [cluster.connect(1) for _ in range(16)]
    bucket.requests.clear()
    bucket.refusal = lambda kind, key: None if kind != "PUT" or released.wait(waiting.PATIENCE) else 503
    running = "SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND query LIKE 'INSERT%'"
    with concurrent.futures.ThreadPoolExecutor(len(sessions)) as pool:
        try:
            commits = [pool.submit(insert, session) for session in sessions]
            waiting.until("all commits wait", lambda: db.execute(running).fetchone() == (len(sessions),))
            assert ids(db) == before and not any(commit.done() for commit in commits)
            waiting.until("a waiting piece", lambda: metrics.of(cluster.nodes[1])["quiver_bucket_log_wait_seconds"] > 0)
        finally:
            released.set()
        assert before | {commit.result() for commit in commits} == ids(db)
    assert sum(it.kind == "PUT" and "/recovery/log/" in it.key for it in bucket.requests) <= len(sessions) / 2


def test_a_second_server_fences_the_first(bucket, cluster):
    first = serve(cluster, 1, *DURABLE)
    first.execute(TABLE)
    acknowledged = [insert(first)]
    with cluster.frozen(1):
        second = serve(cluster, 2, *DURABLE)
        acknowledged.append(insert(second))
        # These delete the log that follows the fence, and the segments that the first server knows.
        second.execute("VACUUM FULL t")
        second.execute("CHECKPOINT")
    with pytest.raises(psycopg.errors.CannotConnectNow, match="another server has taken over"):
        ids(first)
    assert cluster.wait_ended(1) != 0
    # The first server returns on its stale directory, and fences one that is busy.
    with writing(cluster.conninfo(2), acknowledged):
        first = serve(cluster, 1, *DURABLE)
    assert cluster.wait_ended(2) != 0 and "another server has taken over" in log(cluster, 2)
    assert ids(first) >= set(acknowledged)


@pytest.mark.slow
def test_a_stale_directory_keeps_its_log_until_the_bucket_has_been_read(bucket, cluster):
    serve(cluster, 1, *DURABLE).execute(TABLE)
    cluster.kill(1)
    acknowledged = {insert(serve(cluster, 2, *DURABLE))}
    cluster.kill(2)
    folder = cluster.node(1).folder / "data"
    logged = nodes.logged_bytes(folder / "raft")
    bucket.refusal = lambda kind, key: 404 if kind == "GET" and "/recovery/checkpoints/" in key else None
    for _ in range(2):
        assert "does not exist" in refusal(cluster, 1, *DURABLE)
        assert nodes.logged_bytes(folder / "raft") == logged
    bucket.refusal = lambda _kind, _key: None
    assert ids(serve(cluster, 1, *DURABLE)) == acknowledged


@pytest.mark.slow
def test_a_slow_start_waits_for_the_lease_of_a_server_that_has_overtaken_it(bucket, cluster):
    serve(cluster, 1, *DURABLE).execute(TABLE)
    cluster.terminate(1)
    has_listed = threading.Event()

    def freeze_after_listing(kind, key):
        if kind == "GET" and "/recovery/log/" in key and not has_listed.is_set():
            cluster.signal(2, signal.SIGSTOP)
            has_listed.set()

    bucket.refusal = freeze_after_listing
    cluster.start(2, *DURABLE, joins=False)
    assert has_listed.wait(waiting.PATIENCE)
    acknowledged = insert(serve(cluster, 3, *DURABLE))
    resumed = time.monotonic()
    cluster.signal(2, signal.SIGCONT)
    slow = waiting.until("the slow server", lambda: cluster.connect(2), ignoring=(psycopg.OperationalError,))
    assert ids(slow) == {acknowledged}
    writes = [it for it in bucket.requests if it.kind == "PUT" and "/recovery/log/" in it.key and it.began > resumed]
    fence = next(it for it in writes if it.size == FENCE_BYTES)
    piece = next(it for it in writes if it.key > fence.key and bucket.size(it.key) > FENCE_BYTES)
    assert piece.began - fence.ended > LEASE_SECONDS


@pytest.mark.slow
@pytest.mark.parametrize("step", ["/recovery/log/00000000000000000002", "/recovery/checkpoints/"])
def test_a_first_start_that_loses_its_directory_does_not_block_the_prefix(bucket, cluster, step):
    has_reached_step = threading.Event()

    def refuse_step(kind, key):
        if kind == "PUT" and step in key:
            has_reached_step.set()
            return 503
        return None

    bucket.refusal = refuse_step
    process = cluster.start(1, *DURABLE, joins=False).process
    assert has_reached_step.wait(waiting.PATIENCE)
    process.kill()
    cluster.wait_ended(1)
    bucket.refusal = lambda _kind, _key: None
    db = serve(cluster, 2, *DURABLE)
    db.execute(TABLE)
    acknowledged = {insert(db)}
    cluster.kill(2)
    # The first directory has the same identity, but is stale.
    assert ids(serve(cluster, 1, *DURABLE)) == acknowledged


@pytest.mark.slow
def test_a_store_without_a_checkpoint_is_not_taken_from_a_server_in_the_default_mode(bucket, cluster):
    bucket.refusal = lambda kind, key: 503 if kind == "PUT" and "/recovery/checkpoints/" in key else None
    serve(cluster, 1, *STORE).execute(TABLE)
    assert "belongs to another cluster" in refusal(cluster, 2, *DURABLE)


@pytest.mark.slow
def test_a_server_that_cannot_start_fences_nobody(bucket, cluster):
    db = serve(cluster, 1, *DURABLE)
    db.execute(TABLE)
    assert "missing.conf" in refusal(cluster, 2, *DURABLE, "--hba", "missing.conf")
    with socket.create_server((cluster.node(3).host, cluster.node(3).sql)):
        assert "could not listen" in refusal(cluster, 3, *DURABLE)
    assert {insert(db)} == ids(db)


def test_a_store_that_ignores_conditional_writes_is_refused(bucket, cluster):
    assert "requires object-store" in refusal(cluster, 1, "--durability", "bucket")
    bucket.ignores_conditions = True
    assert "the object store does not support conditional writes" in refusal(cluster, 1, *DURABLE)


@pytest.mark.slow
def test_an_outage_gives_errors_and_ends_by_itself(bucket, cluster):
    db = serve(cluster, 1, *DURABLE)
    db.execute(TABLE)
    acknowledged = {insert(db)}
    bucket.refusal = lambda kind, _key: 503 if kind == "PUT" else None
    # So many rows are staged in the log before their commit, and their rollback needs the log too.
    large = "INSERT INTO t SELECT -n, repeat('x', 2000) FROM generate_series(2, 3000) n"
    with cluster.connect(1) as other:
        other.execute("SET statement_timeout = '2s'")
        with pytest.raises(psycopg.errors.QueryCanceled):
            other.execute(large)
    with pytest.raises(psycopg.errors.TransactionResolutionUnknown, match="could not write the log"):
        insert(db)
    for statement in ["INSERT INTO t VALUES (-1, repeat('x', 2000))", "SELECT setval('t_id_seq', 1)", large]:
        with pytest.raises(psycopg.errors.IoError, match="could not write the log"):
            db.execute(statement)
    assert ids(db) == acknowledged
    bucket.refusal = lambda _kind, _key: None
    acknowledged.add(waiting.until("a commit", lambda: insert(db), ignoring=(psycopg.errors.IoError,)))
    assert ids(db) >= acknowledged and min(ids(db)) > 0


@pytest.mark.long
def test_a_server_stops_during_an_outage_and_keeps_its_rows(bucket, cluster):
    db = serve(cluster, 1, *DURABLE)
    db.execute(TABLE)
    acknowledged = {insert(db)}
    bucket.refusal = lambda _kind, _key: 503
    with pytest.raises(psycopg.errors.IoError, match="could not confirm") as raised:
        waiting.until("the lease ends", lambda: not ids(db))
    assert "127.0.0.1" not in str(raised.value)
    with pytest.raises(psycopg.OperationalError, match="could not confirm"):
        ids(cluster.connect(1))
    cluster.terminate(1)
    bucket.refusal = lambda _kind, _key: None
    assert ids(serve(cluster, 1, *DURABLE)) == acknowledged


def with_streaming_node(cluster: nodes.Cluster, *options: str) -> tuple[psycopg.Connection, psycopg.Connection]:
    """Starts one replica and a streaming node, and connects to both."""
    db = serve(cluster, 1, *options)
    cluster.start(2, "--role", "streaming", *options)
    return db, cluster.connect_follower(2)


@pytest.mark.slow
def test_a_read_on_a_streaming_node_starts_again_if_a_merge_deletes_its_segment(bucket, cluster):
    db, streaming = with_streaming_node(cluster, *DURABLE)
    db.execute("CREATE TABLE t AS SELECT n AS id, md5(n::text) AS note FROM generate_series(1, 5000) n")
    db.execute("VACUUM t")
    segments = set(bucket.stored(".parquet"))
    query = "SELECT count(note) FROM t WHERE id > (SELECT count(*) - 1 FROM pg_sleep(2))"
    with concurrent.futures.ThreadPoolExecutor() as pool:
        read = pool.submit(lambda: streaming.execute(query).fetchone()[0])
        time.sleep(0.3)
        db.execute("DELETE FROM t WHERE id % 2 = 0")
        db.execute("VACUUM t")
        assert read.result() in (2500, 5000)
    assert segments and segments != set(bucket.stored(".parquet"))


@pytest.mark.long
def test_a_streaming_node_reports_the_outage_of_its_only_replica(bucket, cluster):
    db, streaming = with_streaming_node(cluster, *DURABLE)
    db.execute(TABLE)
    acknowledged = {insert(db)}
    bucket.refusal = lambda _kind, _key: 503
    with pytest.raises(psycopg.errors.IoError, match="could not confirm"):
        waiting.until("the lease ends", lambda: not ids(streaming))
    bucket.refusal = lambda _kind, _key: None
    assert waiting.until("a read", lambda: ids(streaming), ignoring=(psycopg.errors.IoError,)) == acknowledged


@pytest.mark.long
def test_the_hint_for_objects_that_a_recovery_lacks_can_be_followed(bucket, cluster):
    db = serve(cluster, 1, *STORE)
    db.execute("CREATE TABLE t AS SELECT generate_series(1, 1000) AS id")
    db.execute("VACUUM t")
    cluster.terminate(1)
    del bucket.objects[bucket.stored(".parquet")[0]]
    refused = run_recover(cluster, 2)
    assert refused.returncode != 0 and "replace that option by --accept-missing" in refused.stderr
    command = ["--accept-missing" if word == "--from-bucket" else word for word in refused.args]
    subprocess.run(command, check=True, timeout=waiting.PATIENCE)
    assert serve(cluster, 2, *STORE).execute("SELECT 't'::regclass::text").fetchone() == ("t",)


@pytest.mark.long
@pytest.mark.parametrize("options", [STORE, DURABLE], ids=["disk", "bucket"])
def test_an_idle_server_writes_nothing(bucket, cluster, options):
    db = serve(cluster, 1, *options)
    db.execute(TABLE)
    insert(db)
    db.execute("VACUUM t")
    db.execute("CHECKPOINT")

    def is_quiet() -> bool:
        bucket.requests.clear()
        # Longer than the period of checkpoints.
        time.sleep(65)
        return not bucket.requests

    waiting.within_attempts("a minute without requests", is_quiet)


@pytest.mark.slow
def test_three_nodes_keep_the_log_through_a_failover_and_are_recovered_by_a_command(bucket, tmp_path):
    with nodes.cluster(nodes.binary(), str(tmp_path / "nodes"), options=DURABLE) as three:
        three.execute(TABLE)
        acknowledged, leader = [], three.leader()
        with writing(three.conninfo(leader), acknowledged):
            three.kill(leader)
        three.wait_for("another leader", lambda: three.leader() != leader)
        with writing(three.conninfo(three.leader()), acknowledged):
            assert "belongs to a cluster of several nodes" in refusal(three, 4)
            # The old nodes still run, and must acknowledge nothing that the recovery lacks.
            recover(three, 4)
        assert ids(serve(three, 4)) >= set(acknowledged)
        acknowledged.append(insert(three.connect(4)))
        three.kill(4)
        assert ids(serve(three, 5)) >= set(acknowledged)


@pytest.mark.slow
@pytest.mark.parametrize("options", [DURABLE, pytest.param(STORE, marks=pytest.mark.long)], ids=["bucket", "disk"])
def test_a_leader_steps_down_only_if_it_alone_is_cut_off(bucket, tmp_path, options):
    with nodes.cluster(nodes.binary(), str(tmp_path / "nodes"), options=options) as three:
        three.execute(TABLE)
        leader = three.leader()
        # The restart gives the node an access key of its own, by which the store tells it from the others.
        three.terminate(leader)
        three.environment = {"AWS_ACCESS_KEY_ID": "cut-off"}
        three.start(leader)
        three.wait_for("the transfer", lambda: leads_after_transfer(three, leader))
        db = three.connect(leader)
        acknowledged = {insert(db)}

        def start_writing() -> None:
            with contextlib.suppress(psycopg.Error), three.connect(leader) as other:
                other.execute("INSERT INTO t VALUES (-1)")
                other.execute("VACUUM t")

        bucket.refusal = lambda kind, _key: 403 if kind == "PUT" else None
        writer = threading.Thread(target=start_writing)
        writer.start()
        waiting.until("many tests", lambda: sum(it.key.endswith("recovery/test") for it in bucket.requests) > 6)
        assert three.leader() == leader and ids(db) >= acknowledged

        bucket.refused_access_key, bucket.refusal = "cut-off", lambda _kind, _key: None
        three.wait_for("another leader", lambda: three.leader() != leader)
        successor = three.connect(three.leader())
        acknowledged.add(insert(successor))
        successor.execute("VACUUM t")
        writer.join()
        assert ids(successor) >= acknowledged
        assert "cannot write to the object store" in log(three, leader)


@pytest.mark.slow
def test_the_default_mode_recovers_everything_after_a_clean_stop(bucket, cluster):
    db = serve(cluster, 1, *STORE)
    db.execute(TABLE)
    acknowledged = {insert(db)}
    db.execute("VACUUM t")
    acknowledged.add(insert(db))
    last = now(db)
    cluster.terminate(1)
    assert "is not empty" in run_recover(cluster, 1).stderr
    assert "--from-bucket" in refusal(cluster, 2, *STORE)
    assert "has a checkpoint, but not the commits after it" in refusal(cluster, 2, *DURABLE)
    assert recover(cluster, 2) >= last
    with (
        servers.quiver(cluster.binary, str(cluster.nodes[2].folder), has_nodes=False, options=STORE) as server,
        psycopg.connect(server.url(), dbname="quiver", autocommit=True) as db,
    ):
        assert ids(db) == acknowledged and insert(db) > max(acknowledged)


@pytest.mark.slow
def test_the_default_mode_recovers_its_last_checkpoint_after_a_kill(bucket, cluster):
    assert "has no checkpoint" in run_recover(cluster, 2).stderr
    db = serve(cluster, 1, *STORE)
    db.execute(TABLE)
    stored = {insert(db)}
    db.execute("VACUUM t")
    db.execute("CHECKPOINT")
    later = now(db)
    bucket.refusal = lambda kind, key: 403 if kind == "PUT" and "/checkpoints/" in key else None
    insert(db)
    db.execute("VACUUM FULL t")
    waiting.until("a deletion waits for a checkpoint", lambda: "could not upload a checkpoint" in log(cluster, 1))
    cluster.kill(1)
    bucket.refusal = lambda _kind, _key: None
    assert recover(cluster, 2) <= later
    assert ids(serve(cluster, 2, *STORE)) == stored


@pytest.mark.long
def test_only_a_full_store_loses_its_checkpoint_to_a_deletion(bucket, cluster):
    db = serve(cluster, 1, *STORE)
    db.execute(TABLE)
    insert(db)
    db.execute("VACUUM t")
    db.execute("CHECKPOINT")
    bucket.refusal = lambda kind, _key: 403 if kind == "PUT" else None
    db.execute("DROP TABLE t")
    waiting.until("several failures", lambda: log(cluster, 1).count("could not upload a checkpoint") >= 5)
    assert bucket.stored("/shards/") and bucket.stored("/checkpoints/")
    bucket.refusal = lambda kind, key: (
        507 if kind == "PUT" and "/recovery/" in key and bucket.stored("/shards/") else None
    )
    waiting.until("the objects are deleted", lambda: not bucket.stored("/shards/"))
    assert "deleted the last checkpoint" in log(cluster, 1)
    waiting.until("a new checkpoint", lambda: bucket.stored("/checkpoints/"))


@pytest.mark.slow
def test_the_first_leader_of_a_cluster_survives_the_fence_of_its_successor(bucket, tmp_path):
    """The leader is deposed while it reads the history records, and then finds those of its successor."""
    is_reading, may_read = threading.Event(), threading.Event()

    def delay_first_read(_kind: str, key: str) -> None:
        if "history" in key and not is_reading.is_set():
            is_reading.set()
            may_read.wait(waiting.PATIENCE)

    with nodes.cluster(nodes.binary(), str(tmp_path / "nodes"), options=DURABLE) as cluster:
        first = cluster.connect(1)
        first.execute(TABLE)
        assert cluster.leader() == 1
        bucket.refusal = delay_first_read
        waiting.until("a read of the history records", lambda: insert(first) and is_reading.is_set())
        with cluster.frozen(1):
            waiting.until("an election", lambda: any("is_this_node=true" in log(cluster, it) for it in [2, 3]))
            cluster.wait_for("a commit of the successor", lambda: insert(cluster.connect(2)))
            may_read.set()
        waiting.until("the end of the read", lambda: "could not update the history record" in log(cluster, 1))
        assert "another server has taken over" not in log(cluster, 1)
        cluster.wait_whole(3)


@pytest.mark.slow
def test_the_mode_can_change_at_a_restart(bucket, cluster):
    db = serve(cluster, 1, *DURABLE)
    db.execute(TABLE)
    acknowledged = {insert(db) for _ in range(30)}
    for options in [STORE, DURABLE]:
        cluster.kill(1)
        acknowledged.add(insert(serve(cluster, 1, *options)))
        if options == STORE:
            assert "has a checkpoint, but not the commits after it" in refusal(cluster, 2, *DURABLE)
    assert len(bucket.stored("/recovery/log/")) < 15 and len(bucket.stored("/recovery/checkpoints/")) == 1
    cluster.kill(1)
    assert ids(serve(cluster, 2, *DURABLE)) == acknowledged


@prerequisites.S3
def test_kills_that_delete_the_directory_lose_no_row(cluster, tmp_path, monkeypatch):
    """The server flushes and merges meanwhile, the store loses responses, and some servers are only paused."""
    dice, acknowledged, numbers = random.Random(runs.SEED), [], itertools.count(1)
    options = [*DURABLE, "--memtable-size", "256kB"]
    with servers.s3(os.environ["QUIVER_S3_SERVER"], tmp_path) as (store, environment):
        for name, value in environment.items():
            monkeypatch.setenv(name, value)
        db = serve(cluster, number := next(numbers), *options)
        db.execute(TABLE)
        for turn in range(runs.sized(2, 200)):
            old, number = number, next(numbers)
            with writing(cluster.conninfo(old), acknowledged):
                print(f"lose {dice.randint(1, 3)}", file=store.stdin, flush=True)
                time.sleep(dice.uniform(0.1, 0.5))
                cluster.signal(old, signal.SIGSTOP if turn % 2 else signal.SIGKILL)
                db = serve(cluster, number, *options)
                acknowledged.append(insert(db))
                cluster.signal(old, signal.SIGCONT)
            assert cluster.wait_ended(old) != 0
            cluster.lose_disk(old)
            assert ids(db) >= set(acknowledged), turn
        assert len(acknowledged) == len(set(acknowledged))
