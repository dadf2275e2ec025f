"""An expression may compute a value from much longer ones, although those of a whole batch of rows would exceed the memory limit."""

import hashlib
import os
import pathlib

import psycopg
import pytest
from harness import servers

ROWS, COPIES = 3_000, 1_000
BODIES = {id: hashlib.md5(str(id).encode()).hexdigest() for id in range(1, ROWS + 1)}


@pytest.fixture(scope="module")
def limited():
    if "QUIVER_BIN" not in os.environ:
        pytest.skip("it needs a server of its own")
    with servers.quiver(os.environ["QUIVER_BIN"], options=["--memory-limit", "64MB"]) as server:
        yield server


@pytest.fixture(scope="module")
def db(limited):
    with psycopg.connect(limited.url(), autocommit=True) as db:
        db.execute(
            f"CREATE TABLE t AS SELECT id, md5(id::text) AS body, {COPIES} AS n FROM generate_series(1, {ROWS}) id"
        )
        yield db


def peak_megabytes(server):
    status = pathlib.Path(f"/proc/{server.pid}/status").read_text()
    return int(status.split("VmHWM:")[1].split()[0]) // 1024


@pytest.mark.slow(share=4)
@pytest.mark.parametrize(
    ("query", "answer"),
    [
        ("SELECT sum(octet_length(repeat(body, n) || '.')) FROM t", ROWS * (32 * COPIES + 1)),
        (
            "SELECT count(*) FROM t WHERE id > 0 AND repeat(body, n) LIKE 'a%'",
            sum(it[0] == "a" for it in BODIES.values()),
        ),
        (f"SELECT id FROM t ORDER BY right(repeat(body, {COPIES}), 32) LIMIT 1", min(BODIES, key=BODIES.get)),
        ("SELECT count(DISTINCT octet_length(repeat(body, 100 * n))) FROM t WHERE id <= 100", 1),
    ],
)
def test_long_values_are_computed_for_a_few_rows_at_a_time(db, query, answer):
    for _ in range(3):
        assert db.execute(query, prepare=True).fetchone() == (answer,)


def test_a_single_value_beyond_the_limit_is_refused(db):
    with pytest.raises(psycopg.errors.OutOfMemory):
        db.execute("SELECT sum(octet_length(repeat(body, 10000 * n))) FROM t")


def test_a_limit_does_not_hide_the_second_long_row_of_a_scalar_subquery(db):
    items = "SELECT unnest(ARRAY[repeat(body, 10 * n), repeat(body, 11 * n)])"
    with pytest.raises(psycopg.errors.CardinalityViolation):
        db.execute(f"SELECT octet_length(({items})) FROM t WHERE id = 1 LIMIT 1")


def test_the_calls_of_a_function_do_not_hold_their_long_values_together(limited, db):
    db.execute(
        """CREATE FUNCTION filled(n int) RETURNS int LANGUAGE plpgsql IMMUTABLE AS $$
        DECLARE items bigint[] := array_fill(1::bigint, ARRAY[n]); BEGIN RETURN cardinality(items); END $$"""
    )
    before = peak_megabytes(limited)
    # The short values of the first calls let the later ones run together. Those make 1.6 GB in all.
    query = "SELECT sum(filled(CASE WHEN id <= 200 THEN 1 ELSE 1000000 END)) FROM generate_series(1, 400) id"
    assert db.execute(query).fetchone() == (200_000_200,)
    assert peak_megabytes(limited) - before < 200


@pytest.mark.slow
def test_decompressed_messages_count_against_the_limit(limited, db):
    db.execute("CREATE EXTENSION pgcrypto")
    db.execute("CREATE TABLE sealed (id int, message bytea)")
    db.execute(
        """WITH m AS MATERIALIZED (SELECT pgp_sym_encrypt(repeat('a', 4000000), 'key', 'compress-algo=1') AS message)
        INSERT INTO sealed SELECT id, message FROM m, generate_series(1, 40) id"""
    )
    before = peak_megabytes(limited)
    lengths = "SELECT sum(octet_length(pgp_sym_decrypt(message, 'key'))) FROM sealed"
    assert db.execute(lengths).fetchone() == (160_000_000,)
    with pytest.raises(psycopg.errors.OutOfMemory):
        db.execute("SELECT max(pgp_sym_decrypt(message, 'key')) FROM sealed")
    assert peak_megabytes(limited) - before < 150


# Each of the three groups has 1,000 rows and a text of 320 kB, so the copies of the texts take 960 MB.
GROUPS = "(SELECT id % 3 AS part, string_agg(repeat(body, 10), '') AS text FROM t GROUP BY 1) g"
COPIED = ROWS * 320_000


@pytest.mark.slow(share=6)
@pytest.mark.parametrize(
    ("query", "answer"),
    [
        (f"SELECT sum(octet_length(text)) FROM t JOIN {GROUPS} ON part = id % 3", COPIED),
        (
            f"SELECT sum(octet_length(text)) FROM t LEFT JOIN {GROUPS} ON part = id % 3 WHERE coalesce(part, 0) < id + 2",
            COPIED,
        ),
        (f"SELECT sum(octet_length(text)) FROM t JOIN {GROUPS} ON part < id % 3", COPIED),
        (
            """SELECT sum(octet_length((SELECT string_agg(repeat(body, 1000), '') FROM t s WHERE s.id < 11 AND s.n = t.n)))
            FROM t""",
            COPIED,
        ),
        (
            "SELECT sum(octet_length(text)) FROM (SELECT string_agg(repeat(body, 10), '') OVER (PARTITION BY id % 3) AS text FROM t) s",
            COPIED,
        ),
        (
            "SELECT sum(octet_length(text)) FROM (SELECT string_agg(repeat(body, 4), '') OVER (ORDER BY id) AS text FROM t) s",
            128 * ROWS * (ROWS + 1) // 2,
        ),
        (
            """SELECT sum(octet_length(text)) FROM (
            SELECT last_value(long) OVER (ORDER BY id DESC ROWS BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING) AS text
            FROM (SELECT id, CASE WHEN id = 1 THEN repeat('a', 320000) END AS long FROM t) l) s""",
            COPIED,
        ),
        (
            "SELECT sum(cardinality(ARRAY(SELECT generate_series(2, 40000::bigint)) || id::bigint)) FROM t",
            ROWS * 40_000,
        ),
        (
            """SELECT sum(octet_length(text)) FROM (
            SELECT id, string_agg(repeat(body, 10), '') OVER (PARTITION BY id % 3) AS text FROM t) s WHERE id > 3""",
            COPIED - 3 * 320_000,
        ),
        ("SELECT sum(cardinality(array_fill(0::bigint, ARRAY[40 * n]))) FROM t", ROWS * 40_000),
        (
            """SELECT sum(octet_length(text)) FROM (SELECT first_value(long) OVER (ORDER BY id) AS text
            FROM (SELECT id, CASE WHEN id = 1 THEN repeat('a', 320000) END AS long FROM t) l) s""",
            COPIED,
        ),
        (
            """SELECT sum(octet_length(text)) FROM (SELECT max(long) FILTER (WHERE id < 9) OVER () AS text
            FROM (SELECT id, CASE WHEN id = 1 THEN repeat('a', 320000) END AS long FROM t) l) s""",
            COPIED,
        ),
        (
            "SELECT sum(octet_length(text)) FROM (SELECT lag(body, 1, repeat('a', 320000)) OVER (PARTITION BY id) AS text FROM t) s",
            COPIED,
        ),
        (
            """SELECT sum(cardinality(ARRAY(SELECT DISTINCT item FROM unnest(items) item)))
            FROM (SELECT array_agg(id) AS items FROM generate_series(1, 40000) id GROUP BY id % 4) s""",
            40_000,
        ),
    ],
)
def test_a_long_value_is_not_copied_for_a_whole_batch(limited, db, query, answer):
    # The kernel forgets the peak of earlier tests.
    pathlib.Path(f"/proc/{limited.pid}/clear_refs").write_text("5")
    before = peak_megabytes(limited)
    for _ in range(2):
        assert db.execute(query, prepare=True).fetchone() == (answer,)
    assert peak_megabytes(limited) - before < 200


@pytest.mark.parametrize(
    "change",
    [
        "UPDATE t SET n = l.part FROM long l WHERE l.part = id % 3",
        "DELETE FROM t USING long l WHERE l.part = id % 3",
        "MERGE INTO t USING long l ON l.part = id % 3 WHEN MATCHED THEN UPDATE SET n = l.part",
    ],
)
def test_a_change_does_not_carry_the_long_values_of_its_source(db, change):
    with db.transaction(force_rollback=True):
        db.execute(f"CREATE TABLE long AS SELECT * FROM {GROUPS}")
        db.execute("SET LOCAL temp_file_limit = 0")
        assert db.execute(change).rowcount == ROWS


@pytest.mark.parametrize("frame", ["ROWS 100000 PRECEDING", "RANGE 100000 PRECEDING"])
def test_a_window_over_wide_frames_ends_at_its_timeout(db, frame):
    frames = f"SELECT array_agg(i) OVER (ORDER BY i {frame}) AS items FROM generate_series(1, 200000) i"
    with pytest.raises(psycopg.errors.QueryCanceled), db.transaction():
        db.execute("SET LOCAL statement_timeout = 300")
        db.execute(f"SELECT sum(cardinality(items)) FROM ({frames}) s")


LONG = 100_000
NUMBERS = f"generate_series(1, {ROWS}) id"
DIGITS = sum(len(str(id)) for id in BODIES)


@pytest.mark.parametrize(
    ("query", "answer"),
    [
        (
            f"SELECT count(*) FROM {NUMBERS} WHERE octet_length(%s || id) > {LONG + 3}",
            ROWS - 999,
        ),
        (
            f"SELECT count(*) FROM t WHERE octet_length(%s || id) > {LONG + 3}",
            ROWS - 999,
        ),
        (f"SELECT sum(octet_length(%s || id)) FROM {NUMBERS}", ROWS * LONG + DIGITS),
        (f"SELECT octet_length(%s || id) FROM {NUMBERS}", LONG + 1),
        ("SELECT id FROM t ORDER BY octet_length(%s || id) DESC, id", 1000),
        ("SELECT id FROM t ORDER BY octet_length(%s || id) DESC, id LIMIT 1", 1000),
        ("SELECT id FROM t ORDER BY octet_length(%s || id) DESC, id LIMIT 2000", 1000),
        ("SELECT id FROM t WHERE id <= 1000 ORDER BY %s || id DESC", 999),
        ("SELECT id FROM generate_series(1, 1000) id ORDER BY octet_length(%s || id) DESC, id", 1000),
        ("SELECT sum(octet_length(%s || id)) OVER () FROM t", ROWS * LONG + DIGITS),
        ("SELECT count(*) OVER (PARTITION BY octet_length(%s || id)) FROM t ORDER BY id", 9),
        ("SELECT rank() OVER (ORDER BY octet_length(%s || id)) FROM t ORDER BY id DESC", 1000),
        (
            "SELECT sum(octet_length((SELECT %s || n FROM t WHERE id = 1) || id)) FROM t",
            ROWS * (LONG + 4) + DIGITS,
        ),
        (
            """SELECT (SELECT sum(octet_length(text || x)) FROM unnest(items) x)
            FROM (SELECT %s || min(n) AS text, array_agg(id) AS items FROM t) s""",
            ROWS * (LONG + 4) + DIGITS,
        ),
    ],
)
def test_a_long_constant_is_copied_for_a_few_rows_at_a_time(limited, db, query, answer):
    before = peak_megabytes(limited)
    for _ in range(2):
        assert db.execute(query, ["x" * LONG], prepare=True).fetchone() == (answer,)
    assert peak_megabytes(limited) - before < 200


@pytest.mark.parametrize("items", ["unnest(a)", "generate_series(a[1], a[10000])"])
def test_the_items_of_long_arrays_are_joined_in_parts(db, items):
    with db.transaction(force_rollback=True):
        db.execute(
            """CREATE TABLE lists AS SELECT array(SELECT generate_series(g * 10000, g * 10000 + 9999)) AS a
            FROM generate_series(0, 29) g"""
        )
        side = f"(SELECT {items} AS x FROM lists)"
        found = db.execute(f"SELECT count(*), sum(x) FROM {side} l JOIN {side} r USING (x)").fetchone()
        assert found == (300_000, sum(range(300_000)))


@pytest.mark.parametrize(
    "query",
    [
        "SELECT count(*) FROM generate_series(1, 100000) g WHERE md5(repeat('x', 600000) || g) > ''",
        "SELECT (SELECT count(*) FROM unnest(a) x WHERE md5(a::text || x) > '') FROM big",
    ],
)
def test_copies_of_a_long_constant_end_at_the_timeout(db, query):
    with pytest.raises(psycopg.errors.QueryCanceled), db.transaction():
        db.execute("CREATE TABLE big AS SELECT array(SELECT generate_series(1, 100000)) a")
        db.execute("SET LOCAL statement_timeout = 300")
        db.execute(query)
