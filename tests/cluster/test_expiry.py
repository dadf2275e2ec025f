"""Rows that expire while sessions are open, on all kinds of nodes, and across crashes. The tests move the nodes' clocks instead of waiting."""

import contextlib
import pathlib
import re
import threading
import urllib.request
from collections.abc import Iterator

import psycopg
import pytest
from harness import nodes

ROWS, HOUR = 3_000, 3_600
NEAREST = "SELECT id FROM docs WHERE id % 3 <> 0 ORDER BY v <-> '[0,0]' LIMIT 3"


def create(connection: psycopg.Connection, rows: int = ROWS) -> None:
    """Rows with an odd id expire in an hour. The last ten rows stay in memory."""
    connection.execute(
        "CREATE TABLE docs (id int PRIMARY KEY, n int, made timestamptz, v vector(2))"
        " WITH (ttl_expiration_expression = 'made + interval ''1 hour''')"
    )
    insert = "INSERT INTO docs SELECT g, g, CASE WHEN g %% 2 = 1 THEN now() END, ARRAY[g, 0] FROM generate_series(%s::int, %s) g"
    connection.execute(insert, [1, rows - 10])
    connection.execute("CREATE INDEX ON docs (n)")
    connection.execute("VACUUM docs")
    connection.execute(insert, [rows - 9, rows])


def stored_rows(cluster: nodes.Cluster) -> int:
    return cluster.execute("SELECT n_live_tup FROM pg_stat_user_tables WHERE relname = 'docs'")[0][0]


def deleted_rows(node: nodes.Node) -> int:
    with urllib.request.urlopen(f"http://{node.host}:{node.http}/metrics") as response:
        return int(re.findall(r"^quiver_expired_rows_total (\d+)", response.read().decode(), re.MULTILINE)[0])


@pytest.fixture
def single(tmp_path: pathlib.Path) -> Iterator[nodes.Cluster]:
    with nodes.cluster(nodes.binary(), str(tmp_path), 1) as cluster:
        yield cluster


@pytest.mark.slow
def test_a_follower_hides_rows_that_the_leader_still_stores(tmp_path: pathlib.Path) -> None:
    options = ["--object-store", f"file://{tmp_path}/store"]
    with nodes.cluster(nodes.binary(), str(tmp_path / "nodes"), options=options) as cluster:
        with cluster.connect() as connection:
            create(connection)
            connection.execute("CREATE INDEX ON docs USING hnsw (v vector_l2_ops)")
        cluster.add_stateless("query", 11)
        follower = next(number for number in [1, 2, 3] if number != cluster.leader())
        queries = {
            NEAREST: ([1, 2, 4], [2, 4, 8]),
            "SELECT id FROM docs ORDER BY v <-> '[3001,0]' LIMIT 2": ([3000, 2999], [3000, 2998]),
            "SELECT count(*) FROM docs": ([ROWS], [ROWS // 2]),
            "SELECT sum(id % 2) FROM docs": ([ROWS // 2], [0]),
            "SELECT id FROM docs WHERE id = 7": ([7], []),
            "SELECT id FROM docs WHERE n BETWEEN 7 AND 8 ORDER BY id": ([7, 8], [8]),
            "SELECT min(n) FROM docs": ([1], [2]),
            "SELECT b.id FROM docs a JOIN docs b ON b.n = a.id + 1 WHERE a.id = 2": ([3], []),
        }
        with cluster.connect_follower(follower) as local, cluster.connect_follower(follower) as spread:
            spread.execute("SET quiver.spread_searches = on; SET quiver.spread_scans = on")
            explain = f"EXPLAIN ANALYZE {NEAREST}"
            cluster.wait_for("a query node answers", lambda: "query node" in str(spread.execute(explain).fetchall()))
            for is_late in [False, True]:
                cluster.set_clock(follower, 2 * HOUR * is_late)
                for query, expected in queries.items():
                    # Later executions use cached plans and cached filters.
                    for session in [local, spread] * 3:
                        assert [row[0] for row in session.execute(query, prepare=True)] == expected[is_late], query
            with local.cursor().copy("COPY docs (id) TO STDOUT") as copy:
                assert len(list(copy.rows())) == ROWS // 2
            assert "index=docs_v_idx" in str(local.execute(explain).fetchall())
        assert stored_rows(cluster) == ROWS


def test_the_clock_of_a_transaction_advances_with_its_snapshot(single: nodes.Cluster) -> None:
    with single.connect() as repeatable, single.connect() as committed:
        create(repeatable)
        repeatable.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
        committed.execute("BEGIN")
        count = "SELECT count(*) FROM docs"
        assert repeatable.execute(count).fetchone() == committed.execute(count).fetchone() == (ROWS,)
        single.set_clock(1, 2 * HOUR)
        assert committed.execute(count).fetchone() == (ROWS // 2,)
        assert repeatable.execute(count).fetchone() == (ROWS,)
        single.wait_for("expired rows are deleted", lambda: stored_rows(single) == ROWS // 2)
        assert repeatable.execute(count).fetchone() == (ROWS,)
        with pytest.raises(psycopg.errors.SerializationFailure):
            repeatable.execute("UPDATE docs SET made = NULL WHERE id = 1")


def test_a_row_that_is_being_renewed_keeps_its_key_and_its_parent(single: nodes.Cluster) -> None:
    with single.connect() as renewing, single.connect() as other:
        create(renewing, 20)
        renewing.execute("CREATE TABLE parents AS SELECT n FROM docs; ALTER TABLE parents ADD PRIMARY KEY (n)")
        renewing.execute("ALTER TABLE docs ADD FOREIGN KEY (n) REFERENCES parents")
        renewing.execute("BEGIN; UPDATE docs SET made = NULL WHERE id = 1")
        single.set_clock(1, 2 * HOUR)
        single.wait_for("the other expired rows are deleted", lambda: stored_rows(single) == 11)
        other.execute("SET lock_timeout = '100ms'")
        refused = {
            "INSERT INTO docs VALUES (1)": psycopg.errors.UniqueViolation,
            "DELETE FROM parents WHERE n = 1": psycopg.errors.ForeignKeyViolation,
        }
        for statement in refused:
            with pytest.raises(psycopg.errors.LockNotAvailable):
                other.execute(statement)
        renewing.execute("COMMIT")
        other.execute("RESET lock_timeout")
        for statement, error in refused.items():
            with pytest.raises(error):
                other.execute(statement)


def test_one_of_many_writers_gets_the_key_of_an_expired_row(single: nodes.Cluster) -> None:
    with contextlib.ExitStack() as stack:
        writers = [stack.enter_context(single.connect()) for _ in range(3)]
        create(writers[0], 200)
        inserted: list[int] = []

        def write(writer: psycopg.Connection) -> None:
            for key in range(1, 201, 2):
                statement = "INSERT INTO docs VALUES (%s) ON CONFLICT DO NOTHING RETURNING id"
                inserted.extend(id for (id,) in writer.execute(statement, [key]).fetchall())

        threads = [threading.Thread(target=write, args=[writer]) for writer in writers]
        single.set_clock(1, 2 * HOUR)
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        assert sorted(inserted) == list(range(1, 201, 2))
        # Rows that have lost their key stay deleted when the clock goes back.
        single.set_clock(1, 0)
        assert writers[0].execute("SELECT count(*), count(made) FROM docs").fetchone() == (200, 0)
        assert stored_rows(single) == 200


def test_expired_rows_leave_memory_once_no_reader_needs_them(single: nodes.Cluster) -> None:
    with single.connect() as reader:
        reader.execute("CREATE TABLE docs (id int, until timestamptz) WITH (ttl_expiration_expression = until)")
        reader.execute("INSERT INTO docs SELECT g, now() + interval '1 hour' FROM generate_series(1, 2000) g")
        reader.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM docs")
        single.set_clock(1, 2 * HOUR)
        single.wait_for("expired rows are deleted", lambda: stored_rows(single) == 0)
        # The table comes to rest a second after its last change.
        reader.execute("SELECT pg_sleep(1.5); COMMIT")
    single.wait_for("the memory is freed", lambda: single.execute("SELECT pg_total_relation_size('docs')") == [(0,)])


@pytest.mark.slow
def test_a_new_leader_frees_the_space_and_a_crash_brings_nothing_back(tmp_path: pathlib.Path) -> None:
    rows = 20_000
    with nodes.cluster(nodes.binary(), str(tmp_path)) as cluster:
        with cluster.connect() as connection:
            create(connection, rows)
        size = "SELECT pg_total_relation_size('docs')"
        [(before,)], old = cluster.execute(size), cluster.leader()
        cluster.kill(old)
        for node in cluster.running():
            cluster.set_clock(node.number, 2 * HOUR)
        cluster.wait_for("the space is freed", lambda: cluster.execute(size)[0][0] < before * 0.7)
        cluster.wait_for("all expired rows are deleted", lambda: stored_rows(cluster) == rows // 2)
        assert sum(deleted_rows(node) for node in cluster.running()) >= rows // 2
        for node in cluster.running():
            cluster.kill(node.number)
        for number in [1, 2, 3]:
            cluster.set_clock(number, 0)
            cluster.start(number)
        assert cluster.execute("SELECT count(*), count(made) FROM docs") == [(rows // 2, 0)]
        cluster.execute("INSERT INTO docs VALUES (1, 1, now() - interval '2 hours') ON CONFLICT DO NOTHING")
        assert cluster.execute("SELECT id FROM docs WHERE id = 1") == []
