"""A session finds its cached statements under realistic traffic, and they give the answers of new ones."""

import os
from collections.abc import Iterator

import psycopg
import pytest

LOOKUP = "SELECT n FROM cached WHERE id = %s"


@pytest.fixture
def db(server) -> Iterator[psycopg.Connection]:
    with psycopg.connect(
        server.url(), autocommit=True, prepare_threshold=None
    ) as connection:
        connection.execute("CREATE TABLE cached (id int PRIMARY KEY, n int)")
        connection.execute(
            "INSERT INTO cached SELECT g, g FROM generate_series(1, 20) g"
        )
        yield connection
        connection.execute("DROP TABLE cached")


def assert_counts(
    db: psycopg.Connection, pattern: str, expected: list[tuple[int, int]]
) -> None:
    """Compares the hits and misses of the matching statements. Other topologies have no cache or count differently."""
    if os.environ.get("QUIVER_TEST_TOPOLOGY", "single") == "single":
        listed = "SELECT hits, misses FROM quiver.plan_cache WHERE pid = pg_backend_pid() AND statement LIKE %s"
        assert sorted(db.execute(listed, [pattern])) == expected


@pytest.mark.parametrize(
    "traced", ["/* id={1} */ {0}", "{0} /*id='{1}'*/;", "-- {1}\n{0}; -- {1}"]
)
def test_a_trace_comment_keeps_the_plan(db, traced):
    for n in range(1, 7):
        assert db.execute(traced.format(LOOKUP, n), [n]).fetchall() == [(n,)]
    assert_counts(db, "%FROM cached WHERE%", [(5, 1)])


def test_a_cached_statement_shows_its_own_comment(db):
    for n in range(3):
        query = f"/* {n} */ SELECT current_query() FROM cached WHERE id = %s"
        assert db.execute(query, [1]).fetchall() == [(query.replace("%s", "$1"),)]


def test_the_position_of_an_error_counts_the_comment_of_its_own_request(db):
    db.execute(f"/* a */ {LOOKUP}", [1])
    query = f"/* a longer one, é */ {LOOKUP}".replace("%s", "$1")
    assert db.pgconn.prepare(b"s", query.encode(), [21]).error_message == b""
    db.execute("ALTER TABLE cached DROP n")
    failed = db.pgconn.exec_prepared(b"s", [b"1"])
    assert (
        int(failed.error_field(psycopg.pq.DiagnosticField.STATEMENT_POSITION))
        == query.index("n FROM") + 1
    )


def test_a_rotation_of_many_statements_keeps_their_plans(db):
    for n in range(1, 4):
        for name in range(80):
            assert db.execute(
                f"SELECT n AS a{name} FROM cached WHERE id = %s", [n]
            ).fetchall() == [(n,)]
    # The first 16 were evicted in the first round, and the cache grew for them in the second.
    assert_counts(db, "SELECT n AS a%", [(1, 1)] * 16 + [(2, 1)] * 64)
