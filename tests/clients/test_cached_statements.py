"""A session finds its cached statements under realistic traffic, and they give the answers of new ones."""

import os
from collections.abc import Iterator

import psycopg
import pytest

LOOKUP = "SELECT n FROM cached WHERE id = %s"


@pytest.fixture
def db(server) -> Iterator[psycopg.Connection]:
    with psycopg.connect(server.url(), autocommit=True, prepare_threshold=None) as connection:
        connection.execute("CREATE TABLE cached (id int PRIMARY KEY, n int)")
        connection.execute("INSERT INTO cached SELECT g, g FROM generate_series(1, 20) g")
        yield connection
        connection.execute("DROP TABLE cached")


def assert_counts(db: psycopg.Connection, pattern: str, expected: list[tuple[int, int]]) -> None:
    """Compares the hits and misses of the matching statements. Other topologies have no cache or count differently."""
    if os.environ.get("QUIVER_TEST_TOPOLOGY", "single") == "single":
        listed = "SELECT hits, misses FROM quiver.plan_cache WHERE pid = pg_backend_pid() AND statement LIKE %s"
        assert sorted(db.execute(listed, [pattern])) == expected


@pytest.mark.parametrize("traced", ["/* id={1} */ {0}", "{0} /*id='{1}'*/;", "-- {1}\n{0}; -- {1}"])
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
    assert int(failed.error_field(psycopg.pq.DiagnosticField.STATEMENT_POSITION)) == query.index("n FROM") + 1


def test_a_rotation_of_many_statements_keeps_their_plans(db):
    for n in range(1, 4):
        for name in range(80):
            assert db.execute(f"SELECT n AS a{name} FROM cached WHERE id = %s", [n]).fetchall() == [(n,)]
    # The first 16 were evicted in the first round, and the cache grew for them in the second.
    assert_counts(db, "SELECT n AS a%", [(1, 1)] * 16 + [(2, 1)] * 64)


@pytest.mark.parametrize("prepare", [False, True])
def test_each_search_path_keeps_its_plan_until_its_table_changes(db, prepare):
    db.prepare_threshold = 100
    db.execute("CREATE SCHEMA tenant; CREATE TABLE tenant.cached AS SELECT id, -n AS n FROM cached")
    try:
        for n in range(1, 5):
            for path, sign in [("tenant", -1), ("public", 1)]:
                db.execute(f"SET search_path = {path}")
                assert db.execute(LOOKUP, [n], prepare=prepare).fetchall() == [(sign * n,)]
        assert_counts(db, "SELECT n FROM cached%", [(3, 1)] * (1 if prepare else 2))
        db.execute("ALTER TABLE tenant.cached RENAME n TO m; SET search_path = tenant")
        with pytest.raises(psycopg.errors.UndefinedColumn):
            db.execute(LOOKUP, [1], prepare=prepare)
    finally:
        db.execute("RESET search_path; DROP SCHEMA tenant CASCADE")


def test_a_named_statement_keeps_a_plan_for_each_of_many_search_paths(db):
    db.prepare_threshold = 100
    tenants = range(20)
    db.execute(
        ";".join(f"CREATE SCHEMA t{n}; CREATE VIEW t{n}.own AS SELECT n + {n} AS n FROM cached" for n in tenants)
    )
    try:
        for _ in range(3):
            for n in tenants:
                db.execute(f"SET search_path = t{n}")
                assert db.execute("SELECT min(n) FROM own", prepare=True).fetchall() == [(n + 1,)]
        # The counts are those of the last path.
        assert_counts(db, "SELECT min(n) FROM own", [(2, 1)])
    finally:
        db.execute(f"RESET search_path; DROP SCHEMA {', '.join(f't{n}' for n in tenants)} CASCADE")


@pytest.mark.parametrize("prepare", [False, True])
def test_each_role_keeps_a_plan_with_its_own_policies_and_privileges(db, prepare):
    db.prepare_threshold = 100
    query = "SELECT max(n) FROM cached WHERE id > %s"
    db.execute("""CREATE ROLE few; CREATE ROLE many; GRANT SELECT ON cached TO few, many;
        ALTER TABLE cached ENABLE ROW LEVEL SECURITY;
        CREATE POLICY few ON cached TO few USING (n <= 5); CREATE POLICY many ON cached TO many USING (n <= 15)""")
    try:
        for _ in range(4):
            for role, most in [("few", 5), ("many", 15), ("NONE", 20)]:
                db.execute(f"SET ROLE {role}")
                assert db.execute(query, [0], prepare=prepare).fetchall() == [(most,)]
        assert_counts(db, "SELECT max(n)%", [(3, 1)] * (1 if prepare else 3))
        db.execute("GRANT many TO few; SET ROLE few")
        assert db.execute(query, [0], prepare=prepare).fetchall() == [(15,)]
        db.execute("RESET ROLE; REVOKE SELECT ON cached FROM many; SET ROLE many")
        with pytest.raises(psycopg.errors.InsufficientPrivilege):
            db.execute(query, [0], prepare=prepare)
    finally:
        db.execute("RESET ROLE; DROP OWNED BY few, many; DROP ROLE few, many")


@pytest.mark.parametrize("prepare", [False, True])
def test_each_time_zone_keeps_its_plan(db, prepare):
    db.prepare_threshold = 100
    query = "SELECT timestamptz '2024-07-01 12:00'::text FROM cached WHERE id = %s"
    # A prepared statement keeps the value that its literal had at first.
    in_tokyo = "21:00:00+09" if prepare else "12:00:00+09"
    for _ in range(4):
        for zone, time in [("UTC", "12:00:00+00"), ("Asia/Tokyo", in_tokyo)]:
            db.execute(f"SET TIME ZONE '{zone}'")
            assert db.execute(query, [1], prepare=prepare).fetchall() == [(f"2024-07-01 {time}",)]
    assert_counts(db, "SELECT timestamptz%", [(3, 1)] * (1 if prepare else 2))
