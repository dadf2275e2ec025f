"""Statements that differ only in their literals share a cached plan, and mean the same as without one."""

import datetime
from collections.abc import Iterator

import psycopg
import pytest


@pytest.fixture
def db(server) -> Iterator[psycopg.Connection]:
    with psycopg.connect(server.url(), autocommit=True, prepare_threshold=None) as connection:
        connection.execute("CREATE TABLE literals (id int PRIMARY KEY, n int, days interval day)")
        connection.execute("INSERT INTO literals SELECT g, g, '1 day' FROM generate_series(1, 20) g")
        yield connection
        connection.execute("DROP TABLE literals")


@pytest.mark.parametrize(
    "statement",
    [
        "WITH w AS (SELECT n FROM literals WHERE id = {}) SELECT n FROM w",
        "(SELECT n FROM literals WHERE id = {}) UNION (SELECT n FROM literals WHERE id = 99)",
        "SELECT n FROM literals WHERE (n, id) >= ('{}'::int, 0) ORDER BY n, id LIMIT 1",
        "SELECT n FROM literals WHERE id::float8 < {}.5 ORDER BY n DESC LIMIT 1",
        "SELECT n FROM literals WHERE id = ANY(ARRAY[{}" + ", 99" * 20 + "])",
        "SELECT n FROM literals WHERE jsonb_build_array(id::text) ?| ARRAY['{}', 'x y']",
        "SELECT n FROM literals WHERE id = {} AND n > 0.5",
        "UPDATE literals SET days = NULL WHERE id = {} RETURNING literals.n",
        'INSERT INTO literals VALUES (10{0}, {0}) RETURNING "n"',
    ],
)
def test_one_plan_serves_all_literals(db: psycopg.Connection, statement: str) -> None:
    for n in range(1, 7):
        assert db.execute(statement.format(n)).fetchall() == [(n,)]
    cached = [str(row) for row in db.execute("SELECT * FROM quiver.plan_cache WHERE pid = pg_backend_pid()")]
    assert sum("literals" in row and "$1" in row for row in cached) == 1, cached


def test_the_fields_of_an_interval_apply_to_its_literal(db: psycopg.Connection) -> None:
    for n in range(1, 4):
        assert db.execute(f"SELECT days = ('1')::interval day FROM literals WHERE id = {n}").fetchall() == [(True,)]
        update = f"UPDATE literals SET n = (SELECT n FROM literals WHERE id = 9), days = '2' WHERE id = {n}"
        assert db.execute(update + " RETURNING days").fetchall() == [(datetime.timedelta(days=2),)]


@pytest.mark.parametrize(("condition", "rows"), [("1 = 0", []), ("tag = 'a'", [("a", 1)])])
def test_an_excluded_branch_never_runs(db: psycopg.Connection, condition: str, rows: list) -> None:
    branches = "SELECT 'a' AS tag, 1 AS n UNION ALL SELECT 'b', sum(1 / (n - id)) FROM literals"
    for _ in range(4):
        assert db.execute(f"WITH w AS ({branches}) SELECT * FROM w WHERE {condition}").fetchall() == rows


@pytest.mark.parametrize(
    ("condition", "count"),
    [("n < 2.5", 2), ("n < '3'", 2), ("(n / 10.0)::real = 0.1", 0), ("(n / 10.0)::real = '0.1'", 1)],
)
def test_a_fraction_keeps_its_type(db: psycopg.Connection, condition: str, count: int) -> None:
    for n in range(4):
        db.execute(f"SELECT count(*) FROM literals WHERE (n / 10.0)::real = '0.2' AND id < {20 + n}")
        assert db.execute(f"SELECT count(*) FROM literals WHERE {condition} AND id < {20 + n}").fetchone() == (count,)
