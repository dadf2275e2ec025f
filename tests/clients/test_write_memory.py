"""Writes into many shards and updates of scattered rows stay within a small memory limit."""

import concurrent.futures
import contextlib
import os

import psycopg
import pytest
from harness import nodes, servers, waiting


@pytest.fixture
def small_server():
    if "QUIVER_BIN" not in os.environ:
        pytest.skip("it needs a server of its own")
    with servers.quiver(os.environ["QUIVER_BIN"], options=["--memory-limit", "64MB"]) as started:
        yield started


@pytest.fixture
def db(small_server):
    with psycopg.connect(small_server.url(), autocommit=True) as connection:
        yield connection


@pytest.mark.long
@pytest.mark.parametrize("before", ["COMMIT; BEGIN", ""], ids=["old", "new"])
def test_a_load_into_many_partitions_outgrows_the_memory(db, before):
    db.execute("BEGIN; CREATE TABLE p (id int PRIMARY KEY, pad text) PARTITION BY HASH (id)")
    for at in range(24):
        db.execute(f"CREATE TABLE p{at} PARTITION OF p FOR VALUES WITH (MODULUS 24, REMAINDER {at})")
    db.execute(f"{before}; INSERT INTO p SELECT n, repeat(md5(n::text), 128) FROM generate_series(1, 20000) n; COMMIT")
    totals = "SELECT count(*), min(id), sum(octet_length(pad)) FROM p"
    assert db.execute(totals).fetchone() == (20_000, 1, 20_000 * 4096)
    db.execute("UPDATE p SET id = id + 20000")
    assert db.execute(totals).fetchone() == (20_000, 20_001, 20_000 * 4096)


@pytest.mark.slow
def test_a_waiter_follows_its_row_through_an_update_of_many_scattered_rows(small_server, db):
    db.execute("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT generate_series(1, 40000), 0")
    with (
        psycopg.connect(small_server.url(), autocommit=True) as other,
        concurrent.futures.ThreadPoolExecutor(1) as pool,
    ):
        blockers = f"SELECT pg_blocking_pids({other.info.backend_pid})"
        db.execute("BEGIN; UPDATE t SET n = id WHERE id % 2 = 1")
        waiter = pool.submit(other.execute, "UPDATE t SET n = n + 1 WHERE id IN (77, 78, 39999) RETURNING id, n")
        waiting.until("the second update waits", lambda: db.execute(blockers).fetchone()[0])
        db.execute("COMMIT")
        assert sorted(waiter.result()) == [(77, 78), (78, 1), (39_999, 40_000)]


@pytest.mark.parametrize("rows", [1_000, pytest.param(600_000, marks=pytest.mark.long)])
def test_a_concurrent_refresh_matches_each_equal_row_once(db, rows):
    db.execute("CREATE TABLE nulls AS SELECT 5 AS n")
    query = (
        f"SELECT generate_series(n, {rows}) AS id FROM nulls UNION ALL SELECT NULL FROM nulls, generate_series(1, n)"
    )
    db.execute(f"CREATE MATERIALIZED VIEW m AS {query}; CREATE UNIQUE INDEX ON m (id)")
    for nulls in (2, 9):
        db.execute(f"UPDATE nulls SET n = {nulls}; REFRESH MATERIALIZED VIEW CONCURRENTLY m")
        assert db.execute("SELECT count(*), count(*) - count(id), min(id) FROM m").fetchone() == (
            rows + 1,
            nulls,
            nulls,
        )


@pytest.mark.long
def test_millions_of_scattered_deletes_fit_and_survive_checkpoints(tmp_path):
    totals = "SELECT count(*), sum(id % 3) FROM t"
    with nodes.cluster(nodes.binary(), str(tmp_path), 1, options=["--memory-limit", "64MB"]) as cluster:
        node = cluster.leader()
        with cluster.connect(node) as db, contextlib.closing(cluster.connect(node)) as reader:
            db.execute("CREATE TABLE t WITH (shards = 1) AS SELECT generate_series(1, 9000000) AS id")
            # Its snapshot keeps the deletes in memory.
            reader.execute(f"BEGIN ISOLATION LEVEL REPEATABLE READ; {totals}")
            db.execute("DELETE FROM t WHERE id % 3 = 0")
            db.execute("BEGIN; DELETE FROM t WHERE id % 3 = 1")
            cluster.execute("CHECKPOINT")
            db.execute("COMMIT")
            assert reader.execute(totals).fetchone() == (9_000_000, 9_000_000)
            cluster.kill(node)
        cluster.start(node)
        assert cluster.execute(totals) == [(3_000_000, 6_000_000)]


# Each writes or returns 160 MB, from rows of a few bytes.
LONG = "repeat(md5('a'), 1250)"
FILL = f"""CREATE FUNCTION fill() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.pad := {LONG}; RETURN NEW; END $$;
    CREATE TRIGGER fill BEFORE {{}} ON t FOR EACH ROW EXECUTE FUNCTION fill()"""
DEFAULT = f"ALTER TABLE t ALTER pad SET DEFAULT {LONG}"
GENERATED = "ALTER TABLE t DROP pad, ADD pad text GENERATED ALWAYS AS (repeat(md5('a'), n)) STORED"
NEW_ROWS = "SELECT generate_series(4001, 8000)"
LENGTHENING = {
    "update trigger": (FILL.format("UPDATE"), "UPDATE t SET n = 1"),
    "key on an expression": (FILL.format("UPDATE") + "; CREATE UNIQUE INDEX ON t ((-id))", "UPDATE t SET n = 1"),
    "insert trigger": (FILL.format("INSERT"), f"INSERT INTO t (id) {NEW_ROWS}"),
    "trigger on values": (
        FILL.format("INSERT"),
        "INSERT INTO t (id) VALUES " + ", ".join(f"({n})" for n in range(4001, 8001)),
    ),
    "default": (DEFAULT, f"INSERT INTO t (id) {NEW_ROWS}"),
    "generated": (GENERATED, "UPDATE t SET n = 1250"),
    "merge": (
        DEFAULT,
        f"MERGE INTO t USING ({NEW_ROWS}) s (id) ON t.id = s.id WHEN NOT MATCHED THEN INSERT VALUES (s.id)",
    ),
    "subquery": (f"CREATE TABLE one AS SELECT {LONG} AS pad", "UPDATE t SET pad = (SELECT pad FROM one)"),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", LENGTHENING)
def test_a_statement_writes_far_more_than_it_reads(db, name):
    setup, statement = LENGTHENING[name]
    db.execute("CREATE TABLE t (id int PRIMARY KEY, n int, pad text); INSERT INTO t SELECT generate_series(1, 4000), 0")
    db.execute(setup)
    assert db.execute(statement).rowcount == 4000
    assert db.execute("SELECT sum(octet_length(pad)) FROM t").fetchone() == (4000 * 40_000,)


@pytest.mark.slow
def test_a_trigger_returns_long_rows_after_short_ones(db):
    db.execute("""CREATE TABLE t (id int PRIMARY KEY, pad text);
        CREATE FUNCTION fill() RETURNS trigger LANGUAGE plpgsql
            AS $$ BEGIN IF NEW.id > 800 THEN NEW.pad := repeat('x', 200000); END IF; RETURN NEW; END $$;
        CREATE TRIGGER fill BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION fill()""")
    assert db.execute("INSERT INTO t SELECT generate_series(1, 1300)").rowcount == 1300
    assert db.execute("INSERT INTO t SELECT generate_series(801, 1310) ON CONFLICT DO NOTHING").rowcount == 10
    assert db.execute("SELECT count(*), sum(octet_length(pad)) FROM t").fetchone() == (1310, 510 * 200_000)


def test_a_stable_trigger_sees_none_of_the_earlier_values(db):
    db.execute("""CREATE TABLE t (id int, earlier int);
        CREATE FUNCTION count_rows() RETURNS trigger LANGUAGE plpgsql STABLE
            AS $$ BEGIN NEW.earlier := (SELECT count(*) FROM t); RETURN NEW; END $$;
        CREATE TRIGGER count_rows BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION count_rows()""")
    db.execute("INSERT INTO t (id) VALUES " + ", ".join(f"({n})" for n in range(100)))
    assert db.execute("SELECT count(*), max(earlier) FROM t").fetchone() == (100, 0)


@pytest.mark.slow
def test_a_copy_fills_in_long_defaults(db):
    db.execute(f"CREATE TABLE t (id int, pad text DEFAULT {LONG})")
    with db.cursor().copy("COPY t (id) FROM STDIN") as copy:
        copy.write("".join(f"{n}\n" for n in range(4000)))
    assert db.execute("SELECT count(DISTINCT id), sum(octet_length(pad)) FROM t").fetchone() == (4000, 4000 * 40_000)


@pytest.mark.slow(share=3)
@pytest.mark.parametrize(
    "statement",
    [
        "UPDATE t SET n = 1 RETURNING {}",
        "DELETE FROM t RETURNING {}",
        "INSERT INTO t SELECT id + 1000 FROM t RETURNING {}",
        "INSERT INTO t SELECT id FROM t ON CONFLICT (id) DO UPDATE SET n = {}",
        "MERGE INTO t USING t s ON s.id = t.id WHEN MATCHED THEN UPDATE SET n = {}",
    ],
)
def test_the_pieces_of_a_statement_share_its_subqueries(db, statement):
    db.execute("CREATE SEQUENCE s; CREATE TABLE t (id int PRIMARY KEY, n bigint)")
    for execution in (1, 2, 3):
        db.execute("DELETE FROM t; INSERT INTO t SELECT generate_series(1, 1000)")
        db.execute(statement.format("(SELECT nextval('s'))"), prepare=True)
        assert db.execute("SELECT currval('s')").fetchone() == (execution,)


def test_a_subquery_fails_in_the_first_piece_that_needs_it(db):
    db.execute("CREATE TABLE t AS SELECT generate_series(1, 1000) AS id, 0 AS n")
    with pytest.raises(psycopg.errors.DivisionByZero):
        db.execute("DELETE FROM t RETURNING CASE WHEN id = 1000 THEN (SELECT 1 / min(n) FROM t) END")


@pytest.mark.parametrize(
    "statement",
    ["UPDATE t SET n = 1 RETURNING id", "MERGE INTO t USING t s ON s.id = t.id WHEN MATCHED THEN UPDATE SET n = 1"],
)
def test_a_policy_does_not_see_the_earlier_pieces(db, statement):
    db.execute("""CREATE TABLE t AS SELECT generate_series(1, 1000) AS id, 0 AS n;
        CREATE ROLE writer; GRANT ALL ON t TO writer; ALTER TABLE t ENABLE ROW LEVEL SECURITY;
        CREATE POLICY reads ON t FOR SELECT USING (true);
        CREATE POLICY writes ON t FOR UPDATE USING (true)
            WITH CHECK (NOT EXISTS (SELECT FROM t o WHERE o.n = 1 AND o.id = t.id % 7 + 1));
        SET ROLE writer""")
    assert db.execute(statement).rowcount == 1000
    with pytest.raises(psycopg.errors.InsufficientPrivilege):
        db.execute(statement)


@pytest.mark.parametrize(
    ("row", "error"),
    [
        ("0,x", psycopg.errors.CheckViolation),
        ("5,x", psycopg.errors.UniqueViolation),
        (",x", psycopg.errors.NotNullViolation),
    ],
)
def test_a_copy_names_the_line_of_a_row_that_a_later_piece_refuses(db, row, error):
    db.execute("CREATE TABLE t (id int PRIMARY KEY CHECK (id > 0), note text)")
    lines = ["id,note", '1,"two\nlines"', *(f"{n},x" for n in range(2, 9000)), row, "9000,x"]
    with pytest.raises(error) as refused, db.cursor().copy("COPY t FROM STDIN (FORMAT csv, HEADER)") as copy:
        copy.write("\n".join(lines))
    assert refused.value.diag.context == "COPY t, line 9002"
