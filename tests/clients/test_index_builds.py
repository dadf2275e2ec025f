"""An index is built when the statement that commits it returns, and a build that is stopped never misreports its transaction."""

import contextlib
import os
import select
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
from harness import waiting

TABLE = "CREATE TABLE items (id int, tags int[], v vector(8))"
VECTOR = "ARRAY[" + ", ".join(f"sin(g * {n + 0.5} * g)" for n in range(8)) + "]::vector"
HNSW = "CREATE INDEX built ON items USING hnsw (v vector_l2_ops)"
# This build takes so long that a test can stop it.
SLOW_HNSW = f"{HNSW} WITH (m = 100, ef_construction = 1000)"
MARK = "INSERT INTO marks VALUES (1)"


def load(rows: int) -> str:
    return f"INSERT INTO items SELECT g, ARRAY[g % 7], {VECTOR} FROM generate_series(1, {rows}) g"


@pytest.fixture
def connection(server):
    with psycopg.connect(server.url(), autocommit=True) as connection:
        yield connection


@pytest.fixture
def items(admin):
    admin.execute(TABLE)
    admin.execute(load(3000))


@pytest.fixture
def many_items(admin):
    admin.execute(f"{TABLE}; CREATE TABLE marks (id int)")
    admin.execute(load(30_000))


def index_bytes(connection) -> int | None:
    """The size of the index's files, or None if there is no such index."""
    return connection.execute("SELECT pg_relation_size(to_regclass('built'))").fetchone()[0]


def marks(connection) -> int:
    return connection.execute("SELECT count(*) FROM marks").fetchone()[0]


def in_block(connection, statements):
    with connection.transaction():
        for statement in statements:
            connection.execute(statement)


def in_string(connection, statements):
    connection.execute("; ".join([*statements, "SELECT 1"]))


def in_string_with_commit(connection, statements):
    connection.execute("; ".join(["BEGIN", *statements, "COMMIT"]))


def in_pipeline(connection, statements):
    """This uses libpq directly, because psycopg cannot leave a pipeline after an error at Sync, with PostgreSQL either."""
    libpq, errors = connection.pgconn, []
    libpq.enter_pipeline_mode()
    for statement in statements:
        libpq.send_query_params(statement.encode(), None)
    libpq.pipeline_sync()
    while True:
        while libpq.is_busy():
            select.select([libpq.socket], [], [], waiting.PATIENCE)
            libpq.consume_input()
        result = libpq.get_result()
        if result and result.status == psycopg.pq.ExecStatus.PIPELINE_SYNC:
            break
        if result and result.status == psycopg.pq.ExecStatus.FATAL_ERROR:
            errors.append(psycopg.errors.error_from_result(result))
    libpq.exit_pipeline_mode()
    if errors:
        raise errors[0]


def in_do(connection, statements):
    connection.execute(f"DO $$ BEGIN {'; '.join(statements)}; END $$")


every_transaction = pytest.mark.parametrize("run", [in_block, in_string, in_string_with_commit, in_pipeline, in_do])


@contextlib.contextmanager
def building(admin, work):
    """Runs `work` in a thread, and yields its future once pg_stat_progress_create_index shows the build."""
    query = "SELECT 1 FROM pg_stat_progress_create_index WHERE index_relid = to_regclass('built')"
    with ThreadPoolExecutor() as pool:
        future = pool.submit(work)
        waiting.until("the build begins", lambda: future.done() or admin.execute(query).fetchone())
        assert not future.done()
        yield future


def collect_warnings(connection) -> list[str]:
    warnings: list[str] = []
    connection.add_notice_handler(lambda notice: warnings.append(f"{notice.severity}: {notice.message_primary}"))
    return warnings


@every_transaction
def test_a_vector_index_is_built_at_the_commit(connection, items, run):
    run(connection, [HNSW])
    assert index_bytes(connection) > 0


@pytest.mark.parametrize(
    "statement",
    [
        "CREATE INDEX built ON items (id)",
        "CREATE INDEX built ON items USING hash (id)",
        "CREATE INDEX built ON items USING gin (tags)",
        "CREATE UNIQUE INDEX built ON items ((id + 1))",
        "ALTER TABLE items ADD CONSTRAINT built PRIMARY KEY (id)",
        "CREATE INDEX built ON items USING ivfflat (v vector_l2_ops) WITH (lists = 10)",
    ],
)
def test_every_kind_of_index_is_built_at_the_commit(connection, items, statement):
    connection.execute("VACUUM items")
    in_block(connection, [statement])
    assert index_bytes(connection) > 0


@pytest.mark.parametrize(
    "statements",
    [[TABLE, load(3000), HNSW], [TABLE, HNSW, load(3000)], [TABLE, load(3000), HNSW, "REINDEX TABLE items"]],
)
def test_the_index_of_a_table_from_the_same_transaction_is_built(connection, statements):
    in_block(connection, statements)
    assert index_bytes(connection) > 0


@pytest.mark.parametrize("statements", [["ALTER TABLE items ALTER id TYPE bigint"], ["TRUNCATE items", load(3000)]])
def test_the_index_of_a_rewritten_table_is_built(connection, items, statements):
    connection.execute(HNSW)
    in_block(connection, statements)
    assert index_bytes(connection) > 0


@pytest.mark.parametrize("undoing", ["ROLLBACK TO before", "DROP INDEX built", "DROP TABLE items"])
def test_an_index_that_is_gone_before_the_commit_is_not_waited_for(connection, items, undoing):
    warnings = collect_warnings(connection)
    in_block(connection, ["SAVEPOINT before", HNSW, undoing])
    assert (index_bytes(connection), warnings) == (None, [])


@pytest.mark.slow(share=3)
@every_transaction
def test_a_cancel_undoes_a_transaction_that_only_adds_indexes(admin, connection, many_items, run):
    statements = ["CREATE INDEX other ON items (id)", SLOW_HNSW]
    with building(admin, lambda: run(connection, statements)) as future:
        connection.cancel_safe()
        with pytest.raises(psycopg.errors.QueryCanceled, match="user request"):
            future.result()
    assert connection.info.transaction_status == psycopg.pq.TransactionStatus.IDLE
    assert connection.execute("SELECT indexname FROM pg_indexes WHERE tablename = 'items'").fetchall() == []


@pytest.mark.slow(share=3)
@every_transaction
def test_a_cancel_does_not_fail_a_transaction_whose_rows_are_committed(admin, connection, many_items, run):
    warnings = collect_warnings(connection)
    with building(admin, lambda: run(connection, [MARK, SLOW_HNSW])) as future:
        connection.cancel_safe()
        future.result()
    assert warnings == [
        'WARNING: stopped waiting for index "built" to be built: canceling statement due to user request'
    ]
    assert (marks(connection), index_bytes(connection)) == (1, 0)


def test_a_timeout_undoes_the_index_and_the_settings_of_its_transaction(connection, many_items):
    with pytest.raises(psycopg.errors.QueryCanceled, match="statement timeout"):
        in_block(connection, ["SET application_name = 'undone'", SLOW_HNSW, "SET LOCAL statement_timeout = 200"])
    assert index_bytes(connection) is None
    assert connection.execute("SHOW application_name").fetchone() != ("undone",)


@pytest.mark.slow
def test_a_timeout_does_not_fail_a_transaction_whose_rows_are_committed(connection, many_items):
    warnings = collect_warnings(connection)
    # The timeout has to leave room for the commit, which comes before the build.
    in_block(connection, [MARK, SLOW_HNSW, "SET LOCAL statement_timeout = 2000"])
    assert [warning.endswith("statement timeout") for warning in warnings] == [True]
    assert (marks(connection), index_bytes(connection)) == (1, 0)


@pytest.mark.skipif(
    os.environ.get("QUIVER_TEST_TOPOLOGY") == "follower",
    reason="a follower closes a terminated session without waiting for the leader's answer",
)
def test_a_terminated_session_learns_that_it_has_committed(admin, connection, many_items):
    with building(admin, lambda: in_block(connection, [MARK, SLOW_HNSW])) as future:
        admin.execute("SELECT pg_terminate_backend(%s)", [connection.info.backend_pid])
        future.result()
    with pytest.raises(psycopg.OperationalError):
        connection.execute("SELECT 1")
    assert marks(admin) == 1


@pytest.mark.parametrize("writes", [[], [MARK]])
def test_a_client_that_leaves_stops_the_wait(admin, connection, many_items, writes):
    pid = connection.info.backend_pid
    connection.pgconn.send_query("; ".join(["BEGIN", *writes, SLOW_HNSW, "COMMIT"]).encode())
    waiting.until("the index exists", lambda: index_bytes(admin) is not None)
    connection.close()
    waiting.until(
        "the session ends", lambda: not admin.execute("SELECT 1 FROM pg_stat_activity WHERE pid = %s", [pid]).fetchone()
    )
    waiting.until(
        "the transaction's outcome", lambda: (marks(admin), index_bytes(admin)) == ((1, 0) if writes else (0, None))
    )
