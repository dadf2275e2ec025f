"""SERIALIZABLE refuses the commits that have no serial order, and lets independent ones pass."""

import psycopg
import pytest
from harness import runs, waiting
from harness.serial_order import SerialOrder

SETUP = """
    CREATE TABLE t (id int PRIMARY KEY, kind varchar(9), n int, e vector(2));
    INSERT INTO t VALUES (1, 'a', 1, '[1,0]'), (2, 'b', 1, '[2,0]');
    CREATE OR REPLACE FUNCTION serial_total() RETURNS bigint STABLE LANGUAGE plpgsql AS 'BEGIN RETURN sum(n) FROM t; END'"""


@pytest.fixture
def sessions(server, admin):
    admin.execute(SETUP)
    with psycopg.connect(server.url()) as first, psycopg.connect(server.url()) as second:
        first.isolation_level = second.isolation_level = psycopg.IsolationLevel.SERIALIZABLE
        yield {1: first, 2: second}
    admin.execute("DROP FUNCTION serial_total")


def interleave(sessions, *statements):
    for statement in statements:
        for me, session in sessions.items():
            session.execute(statement.format(me=me, other=3 - me))
    for session in sessions.values():
        session.commit()


@pytest.mark.slow(share=2)
@pytest.mark.parametrize(
    ("read", "write"),
    [
        ("SELECT n FROM t WHERE id = {other}", "UPDATE t SET n = 0 WHERE id = {me}"),
        ("SELECT count(*) FROM t WHERE n = 1", "DELETE FROM t WHERE id = {me}"),
        ("SELECT FROM t WHERE kind = 'c'", "INSERT INTO t VALUES (1{me}, 'c')"),
        ("SELECT FROM t WHERE id = 1{other}", "INSERT INTO t VALUES (1{me})"),
        ("SELECT FROM t WHERE n = 7", "INSERT INTO t SELECT {me} * 10000 + g, '', g FROM generate_series(1, 2500) g"),
        ("SELECT id FROM t ORDER BY e <-> '[0,0]' LIMIT 1", "INSERT INTO t (id, e) VALUES (1{me}, '[0,0]')"),
        ("SELECT serial_total()", "UPDATE t SET n = 0 WHERE id = {me}"),
        ("INSERT INTO t VALUES ({other}) ON CONFLICT DO NOTHING", "DELETE FROM t WHERE id = {me}"),
    ],
)
def test_write_skew_is_refused(sessions, read, write):
    with pytest.raises(psycopg.errors.SerializationFailure):
        interleave(sessions, read, write)


def test_transactions_on_different_rows_both_commit(sessions, admin):
    for _ in range(4):
        reads = ["SELECT n FROM t WHERE id = {me} FOR UPDATE", "SELECT FROM t WHERE kind = 'z'"]
        interleave(sessions, *reads, "UPDATE t SET n = n + 1 WHERE id = {me}")
    assert admin.execute("SELECT n FROM t").fetchall() == [(5,), (5,)]


NARROW_READS = [
    "SELECT b.n FROM t a JOIN t b ON b.id = a.n WHERE a.id = {} * 1000",
    "SELECT n FROM t WHERE id >= {} * 1000 ORDER BY id LIMIT 3",
    "SELECT id FROM t WHERE n / 1000 = {} AND id > 2 ORDER BY e <-> '[0,0]' LIMIT 3",
    "MERGE INTO t USING (VALUES ({} * 1000 + 2)) v (id) ON t.id = v.id AND t.kind = 'c' WHEN MATCHED THEN DELETE",
]


@pytest.mark.slow(share=2)
@pytest.mark.parametrize("read", NARROW_READS, ids=["join", "page", "search", "merge"])
def test_joins_pages_and_searches_conflict_only_in_the_rows_that_they_use(sessions, admin, read):
    admin.execute("INSERT INTO t SELECT g, '', g + 1, ARRAY[g, 0] FROM generate_series(1000, 5999) g")
    interleave(sessions, read.format("{me}"), "UPDATE t SET kind = 'b' WHERE id = {me} * 1000 + 1")
    with pytest.raises(psycopg.errors.SerializationFailure):
        interleave(sessions, read.format("{other}"), "UPDATE t SET kind = 'c' WHERE id IN ({me}001, {me}002)")


@pytest.mark.slow
@pytest.mark.parametrize("level", ["SERIALIZABLE", "REPEATABLE READ"])
def test_the_checker_finds_a_cycle_only_under_repeatable_read(server, level):
    load = SerialOrder(
        lambda: psycopg.connect(server.url(), autocommit=True), level, pause=lambda: None, seed=runs.SEED
    )
    load.start()
    try:
        waiting.until("enough transactions", lambda: len(load.reads) >= runs.sized(500, 2000))
    finally:
        load.stop()
    found = load.finish()
    assert len(load.acknowledged) > 50
    assert found is None if level == "SERIALIZABLE" else found.startswith("cycle")


@pytest.mark.parametrize("change", ["REFRESH MATERIALIZED VIEW m", "TRUNCATE t; INSERT INTO t VALUES (3)"])
def test_replaced_rows_do_not_seem_to_be_missing(sessions, admin, change):
    admin.execute("CREATE MATERIALIZED VIEW m AS SELECT 1")
    assert sessions[1].execute("SELECT count(*) FROM m, t").fetchone() == (2,)
    admin.execute(change)
    with pytest.raises(psycopg.errors.SerializationFailure):
        sessions[1].execute("SELECT count(*) FROM m, t")
