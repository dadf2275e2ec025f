"""Streaming nodes and the vector bypass: large writes give the results that the leader gives, and failures leave nothing behind."""

import concurrent.futures
import contextlib
import os
import signal
import struct
import subprocess
from collections.abc import Callable, Iterator, Sequence

import numpy as np
import prerequisites
import psycopg
import pytest
from harness import metrics, nodes, runs, servers, waiting

DIM, ROWS = 64, 600
VECTORS = np.random.default_rng(1).normal(size=(8 * ROWS, DIM)).round(2)
VECTORS[:, 0] = range(len(VECTORS))
TEXTS = [str(vector.tolist()) for vector in VECTORS]
TABLE = f"CREATE TABLE t (id int PRIMARY KEY, note text, v vector({DIM}))"
UPSERT = "ON CONFLICT (id) DO UPDATE SET v = excluded.v"
STREAMING = 9
SMALL = ["--bypass-size", "64kB"]


def lines(ids: Sequence[int]) -> bytes:
    return "".join(f"{id}\trow {id}\t{TEXTS[id]}\n" for id in ids).encode()


def binary(id: int, element: str = ">f4") -> bytes:
    return struct.pack(">hh", DIM, 0) + VECTORS[id].astype(element).tobytes()


def tuples(ids: Sequence[int], element: str = ">f4") -> bytes:
    rows = (struct.pack(">hiiii", 3, 4, id, -1, len(binary(id, element))) + binary(id, element) for id in ids)
    return b"PGCOPY\n\xff\r\n\0" + bytes(8) + b"".join(rows) + b"\xff\xff"


def copy(db: psycopg.Connection, data: bytes, options: str = "") -> int:
    cursor = db.cursor()
    with cursor.copy(f"COPY t (id, note, v) FROM STDIN {options}") as stream:
        stream.write(data)
    return cursor.rowcount


def insert(db: psycopg.Connection, ids: Sequence[int], tail: str = "", row: str = "(%s, 'new', %s)", shift: int = 0):
    values = [value for id in ids for value in (id, TEXTS[id + shift])]
    cursor = db.execute(f"INSERT INTO t (id, note, v) VALUES {','.join([row] * len(ids))} {tail}", values)
    return cursor.fetchall() if cursor.description else cursor.rowcount


def insert_binary(db: psycopg.Connection, element: str) -> bytes | None:
    rows = ",".join(f"({id}, NULL, ${id + 1})" for id in range(ROWS))
    values = [binary(id, element) for id in range(ROWS)]
    result = db.pgconn.exec_params(f"INSERT INTO t VALUES {rows}".encode(), values, None, [1] * ROWS)
    return result.error_message or result.command_status


def intact(db: psycopg.Connection, table: str = "t") -> list[int]:
    return [id for (id,) in db.execute(f"SELECT id FROM {table} WHERE (v::real[])[1] = id ORDER BY id")]


def counter(cluster: nodes.Cluster, name: str, number: int = STREAMING) -> float:
    return metrics.of(cluster.nodes[number])[f"quiver_bypass_{name}"]


def add_streaming(cluster: nodes.Cluster) -> None:
    cluster.start(STREAMING, "--role", "streaming")
    cluster.wait_for("the streaming node", lambda: ("streaming", True) in [it[1:3] for it in cluster.states().values()])


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[nodes.Cluster]:
    folder = tmp_path_factory.mktemp("bypass")
    options = ["--object-store", f"file://{folder}/store", *SMALL]
    with nodes.cluster(nodes.binary(), str(folder / "nodes"), 1, options=options) as cluster:
        add_streaming(cluster)
        yield cluster


def outcome(db: psycopg.Connection, schema: str, setup: str, write: Callable) -> tuple:
    """What a write returns or fails with, and the table after it."""
    db.execute(f"DROP SCHEMA IF EXISTS {schema} CASCADE; CREATE SCHEMA {schema}; SET search_path = {schema}, public")
    db.execute(setup)
    try:
        result = write(db)
    except psycopg.Error as error:
        assert error.sqlstate, error
        result = (error.sqlstate, error.diag.message_primary, error.diag.message_detail, error.diag.context)
    db.execute("RESET ROLE")
    return result, db.execute("SELECT count(*), md5(string_agg(t::text, '' ORDER BY id)) FROM t").fetchone()


def in_block(db: psycopg.Connection) -> list:
    with db.transaction():
        db.execute(f"DROP TABLE t; {TABLE} WITH (shards = 2); INSERT INTO t VALUES (-1, 'first', '{TEXTS[0]}')")
        copy(db, lines(range(2 * ROWS)))
        insert(db, range(ROWS, 3 * ROWS), UPSERT, shift=1)
        db.execute("DELETE FROM t WHERE id % 7 = 0; UPDATE t SET note = 'changed' WHERE id % 5 = 0")
        with db.transaction(force_rollback=True):
            insert(db, range(3 * ROWS, 4 * ROWS))
            seen = intact(db)
        return [seen, db.execute(f"SELECT id FROM t ORDER BY v <-> '{TEXTS[9]}' LIMIT 5").fetchall()]


def in_pipeline(db: psycopg.Connection) -> None:
    statement = f"INSERT INTO t (id, v) VALUES {','.join(['(%s, %s)'] * ROWS)}"
    starts = [0, ROWS, 2 * ROWS, ROWS, 3 * ROWS, 4 * ROWS, 5 * ROWS]
    batches = [[value for id in range(start, start + ROWS) for value in (id, TEXTS[id])] for start in starts]
    with contextlib.suppress(psycopg.errors.UniqueViolation):
        db.cursor().executemany(statement, batches)
    db.cursor().executemany(statement, batches[4:])


def pass_notes_on(db: psycopg.Connection) -> int:
    """Gives each row the note of the row before it, so the first new row takes a key that an updated row gives up."""
    rows = ",".join(["(%s, %s, %s)"] * ROWS)
    values = [value for id in range(ROWS) for value in (id, str(id - 1), TEXTS[id])]
    return db.execute(f"INSERT INTO t VALUES {rows} {UPSERT}, note = excluded.note", values).rowcount


def as_tenant(db: psycopg.Connection, write: Callable) -> object:
    db.execute("SET ROLE pg_read_all_data")
    return write(db)


ALL = range(ROWS)
HALF = TABLE.replace("vector", "halfvec")
FILLED = f"{TABLE}; INSERT INTO t SELECT g, 'old', '{TEXTS[0]}' FROM generate_series(0, {ROWS // 2}) g"
CSV = "id,note,v\r\n" + "".join(f'{id},"a ""b""\nc","{TEXTS[id]}"\r\n' for id in ALL) + '-1,,\r\n-2,"",\r\n'
NORM = f"{TABLE}; ALTER TABLE t ADD CHECK (vector_norm(v) < {ROWS - 10})"
PARENT = f"{TABLE}; CREATE TABLE p AS SELECT generate_series(0, {ROWS - 2}) id; ALTER TABLE p ADD PRIMARY KEY (id)"
POLICY = f"{TABLE}; GRANT INSERT ON t TO PUBLIC; ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t USING"
TRIGGER = f"""{TABLE};
    CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.note := vector_norm(NEW.v); RETURN NEW; END $$;
    CREATE TRIGGER f BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION f()"""

# The table, the write, and whether the streaming node uploads rows.
WRITES: dict[str, tuple[str, Callable, bool]] = {
    "text": (TABLE, lambda db: copy(db, b"-1\ta\\tb\\101\t\\N\n" + lines(ALL) + b"\\.\n"), True),
    "csv": (TABLE, lambda db: copy(db, CSV.encode(), "(FORMAT csv, HEADER match)"), True),
    "binary": (TABLE, lambda db: copy(db, tuples(ALL), "(FORMAT binary)"), True),
    "binary halfvec": (HALF, lambda db: copy(db, tuples(ALL, ">f2"), "(FORMAT binary)"), True),
    "no last line end": (TABLE, lambda db: copy(db, lines(ALL)[:-1]), True),
    "small": (TABLE, lambda db: copy(db, lines(range(20))), False),
    "bad vector": (TABLE, lambda db: copy(db, lines(ALL) + b"-1\tx\t[1,2]\n"), True),
    "marker": (TABLE, lambda db: copy(db, lines(ALL) + b"-1\tx\t[]\n"), True),
    "bad escape": (TABLE, lambda db: copy(db, lines(ALL) + f"-1\t\\377\t{TEXTS[0]}\n".encode()), True),
    "extra field": (TABLE, lambda db: copy(db, lines(ALL) + f"-1\tx\t{TEXTS[0]}\ty\n".encode()), True),
    "bad integer": (TABLE, lambda db: copy(db, CSV.replace("\n77,", "\nx,").encode(), "(FORMAT csv, HEADER)"), False),
    "cut short": (TABLE, lambda db: copy(db, tuples(ALL)[:-9], "(FORMAT binary)"), True),
    "duplicate": (TABLE, lambda db: copy(db, lines([*ALL, 3])), False),
    "not null": (f"{TABLE}; ALTER TABLE t ALTER note SET NOT NULL", lambda db: copy(db, tuples(ALL), "BINARY"), False),
    "foreign key": (
        f"{PARENT}; ALTER TABLE t ADD FOREIGN KEY (id) REFERENCES p",
        lambda db: copy(db, lines(ALL)),
        True,
    ),
    "exclusion": (
        f"{TABLE}; ALTER TABLE t ADD EXCLUDE (note WITH =); INSERT INTO t VALUES (-1, 'row 7')",
        lambda db: copy(db, lines(ALL)),
        True,
    ),
    "copy where": (TABLE, lambda db: copy(db, lines(ALL), "WHERE vector_norm(v) < 99"), False),
    "copy with a check of the vector": (NORM, lambda db: copy(db, lines(ALL)), False),
    "insert": (TABLE, lambda db: insert(db, ALL, "RETURNING id, note", "(%s, 'new', %s::vector)"), True),
    "insert halfvec": (HALF, lambda db: insert(db, ALL), True),
    "insert binary": (TABLE, lambda db: insert_binary(db, ">f4"), True),
    "insert of the other type": (TABLE, lambda db: insert_binary(db, ">f2"), False),
    "other dimensions": (TABLE.replace(f"({DIM})", "(65)"), lambda db: insert(db, ALL), False),
    "text like a vector": ("CREATE TABLE t (id int, note text, v text)", lambda db: insert(db, ALL), False),
    "returning the vector": (HALF, lambda db: insert(db, ALL, "RETURNING t"), False),
    "expression": (TABLE, lambda db: insert(db, ALL, row="(%s, 'new', l2_normalize(%s::vector))"), False),
    "insert with a check of the vector": (NORM, lambda db: insert(db, ALL), False),
    "generated from the note": (
        f"{TABLE}; ALTER TABLE t ADD words tsvector GENERATED ALWAYS AS (to_tsvector('english', note)) STORED",
        lambda db: insert(db, ALL),
        True,
    ),
    "generated from the vector": (
        f"{TABLE}; ALTER TABLE t ADD norm float8 GENERATED ALWAYS AS (vector_norm(v)) STORED",
        lambda db: insert(db, ALL),
        False,
    ),
    "unique vector": (f"{TABLE}; CREATE UNIQUE INDEX ON t ((vector_norm(v)))", lambda db: insert(db, ALL), False),
    "trigger": (TRIGGER, lambda db: insert(db, ALL), False),
    "no privilege": (TABLE, lambda db: as_tenant(db, lambda db: insert(db, ALL)), False),
    "policy": (f"{POLICY} (id >= 0)", lambda db: as_tenant(db, lambda db: insert(db, ALL)), True),
    "policy of the vector": (
        f"{POLICY} (vector_norm(v) < 9999)",
        lambda db: as_tenant(db, lambda db: insert(db, ALL)),
        False,
    ),
    "upsert": (FILLED, lambda db: insert(db, ALL, f"{UPSERT}, note = t.note || vector_norm(t.v)"), True),
    "upsert that keeps vectors": (
        FILLED,
        lambda db: insert(db, ALL, "ON CONFLICT (id) DO UPDATE SET note = 'x'"),
        True,
    ),
    "upsert that compares vectors": (FILLED, lambda db: insert(db, ALL, f"{UPSERT} WHERE t.v <> excluded.v"), False),
    "upsert that fails a check": (
        f"{FILLED}; ALTER TABLE t ADD CHECK (note <> 'x')",
        lambda db: insert(db, ALL, f"{UPSERT}, note = 'x'"),
        True,
    ),
    "upsert that frees a key": (
        f"{FILLED}; UPDATE t SET note = id; CREATE UNIQUE INDEX ON t (note)",
        pass_notes_on,
        True,
    ),
    "do nothing": (FILLED, lambda db: insert(db, ALL, "ON CONFLICT DO NOTHING"), True),
    "serializable": (f"{TABLE}; SET default_transaction_isolation = serializable", lambda db: insert(db, ALL), False),
    "block": (TABLE, in_block, True),
    "pipeline": (TABLE, in_pipeline, True),
}


@pytest.mark.slow(share=4)
@pytest.mark.parametrize("name", WRITES)
def test_a_write_has_the_result_that_it_has_on_the_leader(cluster: nodes.Cluster, name: str) -> None:
    setup, write, is_uploaded = WRITES[name]
    before, failures = (counter(cluster, "uploaded_rows_total"), counter(cluster, "failed_uploads_total"))
    with cluster.connect(1) as leader, cluster.connect_follower(STREAMING) as gateway:
        assert outcome(gateway, "bypassed", setup, write) == outcome(leader, "direct", setup, write)
        assert (counter(cluster, "uploaded_rows_total") > before) == is_uploaded
        cluster.wait_for("the release of the parcels", lambda: counter(cluster, "withheld_bytes") == 0)
    assert counter(cluster, "failed_uploads_total") == failures


def test_concurrent_upserts_of_the_same_keys_take_turns(cluster: nodes.Cluster) -> None:
    with cluster.connect_follower(STREAMING) as first, cluster.connect_follower(STREAMING) as second:
        first.execute(f"DROP TABLE IF EXISTS t; {TABLE}; CREATE INDEX ON t USING hnsw (v vector_l2_ops)")
        fetched = counter(cluster, "fetched_vectors_total")
        with concurrent.futures.ThreadPoolExecutor() as pool, cluster.connect(1) as observer:
            with first.transaction():
                insert(first, ALL, UPSERT, shift=1)
                waiter = pool.submit(insert, second, ALL, UPSERT)
                waiting.until_blocked(observer, second.info.backend_pid, waiter)
                assert observer.execute("SELECT count(*) FROM t").fetchone() == (0,)
            assert waiter.result() == ROWS
            assert intact(second) == intact(observer) == [*ALL]
        # Only the last row of each batch has reached the leader whole.
        assert counter(cluster, "fetched_vectors_total") == fetched + 2


def test_a_long_copy_is_uploaded_in_pieces(cluster: nodes.Cluster) -> None:
    count, value = runs.sized(17_000, 200_000), binary(7)
    rows = b"".join(struct.pack(">hiiii", 3, 4, id, -1, len(value)) + value for id in range(count))
    data = tuples([])[:-2] + rows
    with cluster.connect_follower(STREAMING) as db:
        db.execute(f"DROP TABLE IF EXISTS t; {TABLE}; INSERT INTO t VALUES (5)")
        # The first piece fails while the client is still sending.
        with pytest.raises(psycopg.errors.UniqueViolation):
            copy(db, data, "BINARY")
        db.execute("DELETE FROM t")
        uploaded = counter(cluster, "uploaded_rows_total")
        assert copy(db, data, "BINARY") == count
        assert count - 300 < counter(cluster, "uploaded_rows_total") - uploaded < count - 1
        assert db.execute(f"SELECT count(*) FROM t WHERE v <-> '{TEXTS[7]}' = 0").fetchone() == (count,)
        cluster.wait_for("the release of the parcels", lambda: counter(cluster, "withheld_bytes") == 0)


def test_the_first_session_of_a_new_streaming_node_is_not_relayed(cluster: nodes.Cluster) -> None:
    cluster.kill(STREAMING)
    cluster.start(STREAMING, "--role", "streaming")
    with waiting.until("a session", lambda: cluster.connect(STREAMING), ignoring=(psycopg.OperationalError,)) as db:
        assert db.execute("SHOW in_hot_standby").fetchone() == ("on",)


def test_a_streaming_node_needs_a_cluster_with_a_store(tmp_path) -> None:
    command = [nodes.binary(), "start", "--role", "streaming", "--data-dir", str(tmp_path), "--rpc", "127.0.0.1:0"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=nodes.PATIENCE, check=False)
    assert done.returncode != 0
    assert "requires rpc, join and object-store" in done.stderr


@pytest.fixture
def store(tmp_path, monkeypatch) -> Iterator[subprocess.Popen]:
    with servers.s3(os.environ["QUIVER_S3_SERVER"], tmp_path) as (server, environment):
        for name, value in environment.items():
            monkeypatch.setenv(name, value)
        yield server


def segments(tmp_path) -> list:
    return [path for path in nodes.file_sizes(tmp_path / "buckets" / "bucket" / "data") if "shards" in path.parts]


@prerequisites.S3
def test_kills_lose_no_committed_upload_and_leave_no_other(store, tmp_path) -> None:
    options = ["--object-store", "s3://bucket/data", *SMALL]
    with nodes.cluster(nodes.binary(), str(tmp_path / "nodes"), options=options) as cluster:
        add_streaming(cluster)
        cluster.execute(TABLE)
        for victim in [STREAMING, cluster.leader()]:
            with contextlib.closing(cluster.connect_follower(STREAMING)) as db:
                db.execute("BEGIN")
                copy(db, lines(ALL))
                assert segments(tmp_path)
                cluster.kill(victim)
                cluster.wait_for("the removal of the upload", lambda: not segments(tmp_path))
            cluster.start(victim, *(["--role", "streaming"] if victim == STREAMING else []))
        with cluster.connect_follower(STREAMING) as db:
            copy(db, lines(ALL))
        assert counter(cluster, "uploaded_rows_total") == 2 * (ROWS - 1)
        cluster.wait_for("all nodes", lambda: all(alive for _, _, alive, *_ in cluster.states().values()))
        assert sorted(role for _, role, *_ in cluster.states().values()) == ["leader", "streaming", "voter", "voter"]
        cluster.kill(STREAMING)
        cluster.kill(cluster.leader())
        # A row id that the next leader gave out again would let this delete an uploaded row.
        cluster.execute("INSERT INTO t SELECT -g FROM generate_series(1, 50) g ON CONFLICT DO NOTHING")
        cluster.execute("DELETE FROM t WHERE id < 0")
        with cluster.connect() as db:
            assert intact(db) == [*ALL]


@pytest.mark.slow
@prerequisites.S3
def test_the_bucket_and_the_archive_have_uploaded_rows(store, tmp_path) -> None:
    archive = str(tmp_path / "archive")
    options = ["--object-store", "s3://bucket/data", "--durability", "bucket", "--archive", archive, *SMALL]
    with nodes.cluster(nodes.binary(), str(tmp_path / "nodes"), 1, options=options) as cluster:
        add_streaming(cluster)
        cluster.wait_for("the first backup", lambda: cluster.execute("SHOW BACKUPS"))
        with cluster.connect_follower(STREAMING) as db:
            db.execute(TABLE)
            with db.transaction():
                copy(db, lines(ALL))
            insert(db, range(ROWS, 2 * ROWS))
            assert counter(cluster, "uploaded_rows_total") == 2 * (ROWS - 1)
            moment = db.execute("SELECT now()").fetchall()[0][0]
            # The uploads leave the store, perhaps before the archiver has seen them.
            db.execute("TRUNCATE t")
            copy(db, lines(range(2 * ROWS, 3 * ROWS)))
            cluster.wait_for("the archive", lambda: any(it[2] and it[2] > moment for it in db.execute("SHOW BACKUPS")))
            assert len(db.execute("SHOW BACKUPS").fetchall()) == 1
            db.execute(f"RESTORE TABLE t FROM '{archive}' TO '{moment}' AS archived")
            assert intact(db, "archived") == [*range(2 * ROWS)]
            db.execute(f"BACKUP TO '{tmp_path}/backups'")
            db.execute(f"RESTORE TABLE t FROM '{tmp_path}/backups' AS backed_up")
            assert intact(db, "backed_up") == [*range(2 * ROWS, 3 * ROWS)]


@prerequisites.S3
@pytest.mark.long
@pytest.mark.parametrize("after_cancel", [False, True])
def test_rows_go_through_the_log_while_the_store_hangs(store, tmp_path, after_cancel: bool) -> None:
    options = ["--object-store", "s3://bucket/data", *SMALL]
    with nodes.cluster(nodes.binary(), str(tmp_path / "nodes"), 1, options=options) as cluster:
        add_streaming(cluster)
        with cluster.connect_follower(STREAMING) as db:
            db.execute(TABLE)
            store.send_signal(signal.SIGSTOP)
            if after_cancel:
                # The leader then sweeps the shard, which hangs too.
                db.execute("SET statement_timeout = '1s'")
                with pytest.raises(psycopg.errors.QueryCanceled):
                    copy(db, lines(ALL))
            db.execute("SET statement_timeout = '25s'")
            copy(db, lines(ALL))
            insert(db, range(ROWS, 2 * ROWS))
            assert counter(cluster, "uploaded_rows_total") == 0
            store.send_signal(signal.SIGCONT)
            assert intact(db) == [*range(2 * ROWS)]
            db.execute("DROP TABLE t")
        cluster.wait_for("the removal of all objects", lambda: not segments(tmp_path))
