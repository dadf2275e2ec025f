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
