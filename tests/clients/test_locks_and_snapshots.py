"""LOCK TABLE, exported snapshots and sequences as relations, on which a consistent dump depends."""

import contextlib
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
from harness.waiting import until_blocked
from psycopg import errors

REPEATABLE = "BEGIN ISOLATION LEVEL REPEATABLE READ"


@pytest.fixture
def one(server):
    with psycopg.connect(server.url(), autocommit=True) as connection:
        connection.execute("CREATE TABLE t (n serial) PARTITION BY LIST (n); CREATE TABLE part PARTITION OF t DEFAULT")
        connection.execute("CREATE VIEW v AS SELECT * FROM t")
        yield connection
        connection.rollback()
        connection.execute("DROP TABLE t CASCADE")


@pytest.fixture
def other(server, one):
    with psycopg.connect(server.url(), autocommit=True) as connection:
        connection.execute("SET lock_timeout = 200")
        yield connection


@pytest.mark.parametrize(
    ("lock", "allowed", "blocked"),
    [
        ("t IN ACCESS SHARE MODE", "INSERT INTO t VALUES (1)", "TRUNCATE part"),
        ("v IN SHARE MODE", "SELECT * FROM t", "INSERT INTO part VALUES (1)"),
        ("ONLY t IN EXCLUSIVE MODE", "DELETE FROM part", "BEGIN; LOCK t NOWAIT"),
        ("t IN SHARE UPDATE EXCLUSIVE MODE", "DELETE FROM t", "BEGIN; LOCK t IN SHARE UPDATE EXCLUSIVE MODE"),
    ],
)
def test_a_lock_blocks_conflicting_statements(one, other, lock, allowed, blocked):
    one.execute(f"BEGIN; LOCK TABLE {lock}")
    other.execute(allowed)
    with pytest.raises(errors.LockNotAvailable):
        other.execute(blocked)
    other.rollback()
    one.commit()
    other.execute(blocked)


def test_a_lock_does_not_take_the_snapshot(one, other):
    one.execute(f"{REPEATABLE}; LOCK t IN ACCESS SHARE MODE")
    for _ in range(2):
        other.execute("INSERT INTO t VALUES (1)")
        assert one.execute("SELECT count(*) FROM t").fetchone() == (1,)
        one.execute("LOCK t IN ROW SHARE MODE")


def test_an_imported_snapshot_outlives_its_transaction_and_merges(one, other):
    for count in range(1, 4):
        one.execute("INSERT INTO t VALUES (1)")
        one.execute(f"{REPEATABLE}; INSERT INTO t VALUES (2)")
        [(snapshot,)] = one.execute("SELECT pg_export_snapshot()", prepare=True)
        other.execute("UPDATE t SET n = 3")
        other.execute(f"{REPEATABLE}; SET TRANSACTION SNAPSHOT '{snapshot}'")
        one.execute("ROLLBACK")
        one.execute("VACUUM t")
        assert other.execute("SELECT count(*), min(n) FROM t").fetchone() == (count, 1)
        other.commit()
    with pytest.raises(errors.InvalidParameterValue):
        other.execute(f"{REPEATABLE}; SET TRANSACTION SNAPSHOT '{snapshot}'")


def test_a_sequence_has_one_row(one):
    for expected in [(1, False), (1, True), (2, True), (3, True)]:
        assert one.execute("SELECT * FROM t_n_seq", prepare=True).fetchone()[::2] == expected
        one.execute("SELECT nextval('t_n_seq')")
    assert one.execute("SELECT * FROM t_n_seq").fetchone()[0] == 4


@pytest.mark.parametrize(
    ("statements", "state"),
    [
        ("LOCK t", "25P01"),
        ("BEGIN; LOCK missing", "42P01"),
        ("BEGIN; CREATE ROLE locker; GRANT SELECT ON t TO locker; SET ROLE locker; LOCK t", "42501"),
        ("BEGIN; CREATE ROLE locker; GRANT USAGE ON t_n_seq TO locker; SET ROLE locker; TABLE t_n_seq", "42501"),
        ("BEGIN; SET TRANSACTION SNAPSHOT '1-1-1'", "0A000"),
        (f"{REPEATABLE}; SELECT 1; SET TRANSACTION SNAPSHOT '1-1-1'", "25001"),
    ],
)
def test_refusals(one, statements, state):
    with pytest.raises(psycopg.Error) as raised:
        one.execute(statements)
    assert raised.value.sqlstate == state


@pytest.mark.parametrize(
    "action", ["VALIDATE CONSTRAINT positive", "VALIDATE CONSTRAINT known", "SET (fillfactor = 70)"]
)
def test_writers_pass_an_online_alteration_that_waits(server, one, other, action):
    one.execute("""CREATE TABLE online (id int PRIMARY KEY, parent int); INSERT INTO online VALUES (1, 1), (2, 2);
        ALTER TABLE online ADD CONSTRAINT positive CHECK (id > 0) NOT VALID,
            ADD CONSTRAINT known FOREIGN KEY (parent) REFERENCES online NOT VALID""")
    one.execute("BEGIN; DELETE FROM online WHERE id = 1")
    with psycopg.connect(server.url(), autocommit=True) as migration, ThreadPoolExecutor() as pool:
        [(pid,)] = migration.execute("SELECT pg_backend_pid()")
        altered = pool.submit(migration.execute, f"ALTER TABLE online {action}")
        try:
            until_blocked(one, pid, altered)
            other.execute("SET lock_timeout = '20s'; DELETE FROM online WHERE id = 2")
        finally:
            one.commit()
        altered.result()
    one.execute("DROP TABLE online")


def test_a_branch_that_gives_way_keeps_the_locks_of_the_other_branch(server, one, other):
    one.execute("CREATE TABLE reversed (id int PRIMARY KEY, n int); INSERT INTO reversed VALUES (3), (2), (1)")
    one.execute("CREATE TABLE beside (id int PRIMARY KEY); INSERT INTO beside VALUES (7), (8)")
    one.execute("BEGIN; UPDATE reversed SET n = 1 WHERE id = 3")
    both = " UNION ".join(f"SELECT id FROM (SELECT id FROM {it} FOR UPDATE) s" for it in ("reversed", "beside"))
    with psycopg.connect(server.url()) as reader, ThreadPoolExecutor() as pool:
        [(pid,)] = reader.execute("SELECT pg_backend_pid()")
        read = pool.submit(reader.execute, both)
        try:
            until_blocked(one, pid, read)
            # Either transaction may lose the deadlock that this closes.
            with contextlib.suppress(errors.DeadlockDetected):
                one.execute("UPDATE reversed SET n = 1 WHERE id = 1")
        finally:
            one.commit()
        if not isinstance(read.exception(), errors.DeadlockDetected):
            assert sorted(read.result()) == [(1,), (2,), (3,), (7,), (8,)]
            assert other.execute("SELECT id FROM beside FOR UPDATE SKIP LOCKED").fetchall() == []
    one.execute("DROP TABLE reversed, beside")


def test_a_writer_can_truncate_the_table_for_which_a_validation_waits(server, one):
    one.execute("CREATE TABLE checked (n int); ALTER TABLE checked ADD CONSTRAINT positive CHECK (n > 0) NOT VALID")
    one.execute("BEGIN; INSERT INTO checked VALUES (1)")
    with psycopg.connect(server.url(), autocommit=True) as migration, ThreadPoolExecutor() as pool:
        [(pid,)] = migration.execute("SELECT pg_backend_pid()")
        validated = pool.submit(migration.execute, "ALTER TABLE checked VALIDATE CONSTRAINT positive")
        try:
            until_blocked(one, pid, validated)
            one.execute("TRUNCATE checked")
        finally:
            one.commit()
        validated.result()
    assert one.execute("SELECT convalidated FROM pg_constraint WHERE conname = 'positive'").fetchall() == [(True,)]
    one.execute("DROP TABLE checked")


def test_a_new_label_does_not_deadlock_with_a_writer_of_two_tables(server, one):
    one.execute("CREATE TYPE phase AS ENUM ('a'); CREATE TABLE early (s phase); CREATE TABLE late (s phase)")
    one.execute("BEGIN; INSERT INTO late VALUES ('a')")
    with psycopg.connect(server.url(), autocommit=True) as migration, ThreadPoolExecutor() as pool:
        [(pid,)] = migration.execute("SELECT pg_backend_pid()")
        altered = pool.submit(migration.execute, "ALTER TYPE phase ADD VALUE 'b'")
        try:
            until_blocked(one, pid, altered)
            one.execute("INSERT INTO early VALUES ('a')")
        finally:
            one.commit()
        altered.result()
    assert one.execute("INSERT INTO early VALUES ('b') RETURNING s::text").fetchall() == [("b",)]
    one.execute("DROP TABLE early, late; DROP TYPE phase")


def test_a_table_can_be_altered_after_rows_whose_deferred_parents_exist(one):
    one.execute("CREATE TABLE tree (id int PRIMARY KEY, parent int REFERENCES tree DEFERRABLE INITIALLY DEFERRED)")
    one.execute("BEGIN; INSERT INTO tree VALUES (1, 1); ALTER TABLE tree ALTER parent TYPE bigint; COMMIT")
    with pytest.raises(errors.ObjectInUse):
        one.execute("BEGIN; INSERT INTO tree VALUES (2, 9); ALTER TABLE tree ADD note text")
    one.execute("ROLLBACK; DROP TABLE tree")
