"""A definition keeps its meaning when another transaction changes one of its objects at the same time."""

from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
from harness import waiting

CLEAN = "DROP SCHEMA IF EXISTS used, moved, defined CASCADE"
SETUP = """
CREATE SCHEMA used; CREATE SCHEMA defined; CREATE TABLE used.t (a int);
CREATE TYPE used.mood AS ENUM ('calm', 'glad'); CREATE TYPE used.pair AS (a int, b int);
CREATE FUNCTION used.f(bigint) RETURNS boolean RETURN true
"""

# A true condition, a change, the change's outcome if it comes second, and the definition's outcome if that comes second.
CHANGES = [
    ("used.f(1)", "ALTER SCHEMA used RENAME TO moved", None, "3F000"),
    ("used.f(1)", "ALTER FUNCTION used.f RENAME TO g", None, "42883"),
    ("used.f(1)", "CREATE FUNCTION used.f(int) RETURNS boolean RETURN false", None, None),
    ("'calm'::used.mood < 'glad'", "ALTER TYPE used.mood SET SCHEMA defined", None, "42704"),
    ("'calm'::used.mood < 'glad'", "ALTER TYPE used.mood RENAME VALUE 'calm' TO 'still'", None, "22P02"),
    ("'calm'::used.mood < 'glad'", "DROP TYPE used.mood", "2BP01", "42704"),
    ("('(1,2)'::used.pair).b = 2", "ALTER TYPE used.pair RENAME ATTRIBUTE b TO c", None, "42703"),
    ("'used.t'::regclass::oid > 0", "ALTER TABLE used.t RENAME TO u", None, "42P01"),
]
# A statement that stores a condition, and one that evaluates it.
DEFINITIONS = {
    "view": ("CREATE VIEW defined.d AS SELECT {} AS c", "SELECT c FROM defined.d"),
    "materialized view": (
        "CREATE MATERIALIZED VIEW defined.d AS SELECT {} AS c",
        "REFRESH MATERIALIZED VIEW defined.d; SELECT c FROM defined.d",
    ),
    "default": ("CREATE TABLE defined.d (c boolean DEFAULT ({}))", "INSERT INTO defined.d DEFAULT VALUES RETURNING c"),
    "body": ("CREATE FUNCTION defined.d() RETURNS boolean RETURN {}", "SELECT defined.d()"),
}


@pytest.fixture
def race(server, admin):
    """Runs a statement while another is uncommitted, and returns the SQLSTATE of the later one."""

    def run(first, second):
        with (
            ThreadPoolExecutor(1) as pool,
            psycopg.connect(server.url(), autocommit=True) as other,
            psycopg.connect(server.url()) as one,
        ):
            one.execute(first)
            pid, later = other.info.backend_pid, pool.submit(other.execute, second)
            waiting.until("the second session waits or is done", lambda: later.done() or waiting.is_blocked(admin, pid))
            one.commit()
            error = later.exception(waiting.PATIENCE)
            return error and error.sqlstate

    admin.execute(f"{CLEAN}; {SETUP}")
    yield run
    admin.execute(CLEAN)


def last_rows(connection, statements):
    return [connection.execute(sql) for sql in statements.split("; ")][-1].fetchall()


@pytest.mark.slow(share=5)
@pytest.mark.parametrize("kind", DEFINITIONS)
@pytest.mark.parametrize("case", CHANGES, ids=lambda case: case[1])
def test_a_change_follows_an_uncommitted_definition(admin, race, kind, case):
    (define, evaluate), (condition, change, outcome, _) = DEFINITIONS[kind], case
    assert race(define.format(condition), change) == outcome
    assert last_rows(admin, evaluate) == [(True,)]


@pytest.mark.slow(share=2)
@pytest.mark.parametrize("kind", ["view", "materialized view"])
@pytest.mark.parametrize("case", CHANGES, ids=lambda case: case[1])
def test_a_definition_is_resolved_again_after_an_uncommitted_change(admin, race, kind, case):
    (define, evaluate), (condition, change, _, outcome) = DEFINITIONS[kind], case
    assert race(change, define.format(condition)) == outcome
    if outcome is None:
        assert last_rows(admin, evaluate) == [(False,)]


def test_a_rewrite_that_starts_again_stores_each_row_once(admin, race):
    admin.execute("CREATE TABLE defined.d AS SELECT generate_series(1, 100) AS a")
    overload = "CREATE FUNCTION used.f(int) RETURNS boolean RETURN false"
    assert race(overload, "ALTER TABLE defined.d ALTER a TYPE text, ADD c boolean DEFAULT used.f(1)") is None
    assert last_rows(admin, "SELECT c, count(*) FROM defined.d GROUP BY c") == [(False, 100)]


def test_a_reference_by_id_does_not_delay_a_rename(server, admin, race):
    with psycopg.connect(server.url()) as other:
        other.execute("CREATE TABLE used.plain (a int)")
        admin.execute("SET LOCAL lock_timeout = '1s'; ALTER SCHEMA used RENAME TO moved")
    assert last_rows(admin, "SELECT count(*) FROM moved.plain") == [(0,)]


def test_a_column_of_a_row_type_follows_a_concurrent_change_of_its_table(admin, race):
    declare = "CREATE TABLE defined.{} (r used.t)"
    assert race(declare.format("earlier"), "ALTER TABLE used.t ADD COLUMN b int") is None
    assert race("ALTER TABLE used.t ADD COLUMN c int", declare.format("later")) is None
    for table in ["earlier", "later"]:
        assert admin.execute(f"INSERT INTO defined.{table} VALUES ('(1,2,3)') RETURNING (r).c").fetchall() == [(3,)]
    admin.execute("DROP TABLE defined.earlier, defined.later")
    assert race(declare.format("last"), "ALTER TABLE used.t DROP COLUMN a") == "0A000"
