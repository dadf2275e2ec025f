"""A column keeps its index and its partitions when a comparison converts it. `tests/cases/indexes-across-types.sql` has the answers."""

from collections.abc import Iterator

import psycopg
import pytest

SETUP = """
CREATE TABLE jobs AS SELECT i AS id, timestamp '2024-01-01' + i * interval '1 hour' AS at, date '2000-01-01' + i AS day,
    ('c' || i)::char(6) AS code, 'job-' || i AS name, jsonb_build_object('n', i) AS meta,
    ('10.0.0.0'::inet + i)::cidr AS net, ARRAY[i] AS tags FROM generate_series(1, 5000) i;
CREATE INDEX ON jobs (at);
CREATE INDEX ON jobs (day);
CREATE INDEX ON jobs (code);
CREATE INDEX ON jobs (name);
CREATE INDEX ON jobs (net);
CREATE INDEX ON jobs USING gin (tags);
CREATE INDEX ON jobs USING gin (meta);
CREATE TABLE events (at timestamp) PARTITION BY RANGE (at);
CREATE TABLE old_events PARTITION OF events FOR VALUES FROM (MINVALUE) TO ('2020-01-01');
CREATE TABLE new_events PARTITION OF events FOR VALUES FROM ('2020-01-01') TO (MAXVALUE);
CREATE TABLE hours AS SELECT timestamptz '2024-02-01' + i * interval '1 hour' AS hour, ('c' || i)::char(4) AS code
    FROM generate_series(1, 5) i;
VACUUM;
SET TimeZone = 'Europe/Berlin'
"""


@pytest.fixture(scope="module")
def db(server, admin) -> Iterator[psycopg.Connection]:
    admin.execute("CREATE DATABASE converted")
    with psycopg.connect(server.url(), dbname="converted", autocommit=True) as db:
        for statement in SETUP.split(";"):
            db.execute(statement)
        yield db
    admin.execute("DROP DATABASE converted WITH (FORCE)")


def plan(db: psycopg.Connection, query: str) -> str:
    return "\n".join(line for (line,) in db.execute(f"EXPLAIN ANALYZE {query}"))


@pytest.mark.parametrize(
    ("condition", "column"),
    [
        ("at > now() - interval '1 day'", "at"),
        ("at = timestamptz '2024-02-01 12:00+00'", "at"),
        ("day >= now()", "day"),
        ("day < date '2000-01-05' + interval '1 day'", "day"),
        ("code IN ('c5', 'c9')", "code"),
        ("code BETWEEN 'c51' AND 'c511'", "code"),
        ("net << '10.0.1.0/28'", "net"),
        ("net >>= '10.0.1.7'", "net"),
        ("tags = '{7}'", "tags"),
        ("name ~ '^job-77.'", "name"),
        ("name SIMILAR TO 'job-77%'", "name"),
        ("'{\"n\": 7}' <@ meta", "meta"),
        ("meta @> ANY (ARRAY['{\"n\": 5}', '{\"n\": 7}']::jsonb[])", "meta"),
    ],
)
def test_a_filter_uses_the_index(db: psycopg.Connection, condition: str, column: str) -> None:
    assert f"jobs_{column}_idx" in plan(db, f"SELECT id FROM jobs WHERE {condition}")


@pytest.mark.parametrize("condition", ["at >= hour AND at < hour + interval '1 hour'", "at = hour", "j.code = h.code"])
def test_a_join_uses_the_index(db: psycopg.Connection, condition: str) -> None:
    assert "rows_by_index" in plan(db, f"SELECT id FROM hours h LEFT JOIN jobs j ON {condition}")


def test_a_ctid_is_looked_up(db: psycopg.Connection) -> None:
    assert "key lookup=ctid" in plan(db, "SELECT id FROM jobs WHERE ctid = ANY (ARRAY(SELECT ctid FROM jobs LIMIT 3))")
    assert "join keys=ctid" in plan(db, "SELECT id FROM jobs WHERE ctid IN (SELECT ctid FROM jobs LIMIT 3)")
    locked = "WITH c AS (SELECT ctid FROM jobs LIMIT 3 FOR UPDATE)"
    assert "join keys=ctid" in plan(db, f"{locked} SELECT id FROM jobs JOIN c ON jobs.ctid = c.ctid")


@pytest.mark.parametrize("condition", ["at < clock_timestamp()", "pg_try_advisory_xact_lock(id)"])
def test_a_queue_with_a_volatile_condition_reads_its_index(db: psycopg.Connection, condition: str) -> None:
    claim = f"SELECT id FROM jobs WHERE id > 700 AND {condition} ORDER BY at LIMIT 2 FOR UPDATE SKIP LOCKED"
    assert "in order of=jobs_at_idx" in plan(db, f"VERBOSE {claim}")
    assert db.execute(claim).fetchall() == [(701,), (702,)]


def test_partitions_are_pruned(db: psycopg.Connection) -> None:
    assert "partitions=1 of 2" in plan(db, "SELECT * FROM events WHERE at > now() - interval '1 day'")


def test_a_parameter_chooses_the_order(db: psycopg.Connection) -> None:
    db.execute("""PREPARE page(text) AS SELECT id FROM jobs
        ORDER BY CASE WHEN $1 = 'old' THEN at END, CASE WHEN $1 = 'new' THEN at END DESC LIMIT 2""")
    for _ in range(3):
        assert db.execute("EXECUTE page('old')").fetchall() == [(1,), (2,)]
        assert db.execute("EXECUTE page('new')").fetchall() == [(5000,), (4999,)]
    assert db.execute("SELECT generic_plans FROM pg_prepared_statements WHERE name = 'page'").fetchone() == (4,)


def test_conversions_keep_their_plans(db: psycopg.Connection) -> None:
    db.execute("CREATE TYPE mood AS ENUM ('sad', 'ok')")
    values = ["day < now()", "at::timestamptz >= current_date", "age(at)", "enum_range(NULL::mood)"]
    values += ["'ok'::mood::text || name", "(meta ->> 'at')::timestamptz", "jsonb_populate_record(NULL::hours, meta)"]
    for value in values:
        db.execute(f"PREPARE converts(int) AS SELECT {value} FROM jobs WHERE id = $1")
        for _ in range(3):
            db.execute("EXECUTE converts(1)")
        plans = db.execute("SELECT generic_plans FROM pg_prepared_statements WHERE name = 'converts'").fetchone()
        assert plans == (2,), value
        db.execute("DEALLOCATE converts")


def test_a_branch_that_is_not_taken_reads_no_rows(db: psycopg.Connection) -> None:
    query = "SELECT CASE WHEN EXISTS (SELECT FROM hours) THEN 0 ELSE (SELECT count(DISTINCT name) FROM jobs) END"
    assert db.execute(query).fetchone() == (0,)
    assert not any("jobs" in line and "rows=" in line for line in plan(db, query).splitlines())


def test_a_choice_by_a_setting_is_folded(db: psycopg.Connection) -> None:
    db.execute("SET app.job = '3'")
    query = "SELECT * FROM jobs WHERE id = coalesce(current_setting('app.job')::int, (SELECT max(id) FROM jobs))"
    assert "filter=id = 3" in plan(db, query)


@pytest.mark.parametrize("condition", ["day = timestamp '2001-01-01 12:00'", "day > timestamp '2013-09-09'"])
def test_the_bounds_of_a_date_leave_out_the_day_that_fails(db: psycopg.Connection, condition: str) -> None:
    assert "rows_by_index=1" not in plan(db, f"SELECT id FROM jobs WHERE {condition}")
    assert db.execute(f"SELECT id FROM jobs WHERE {condition}").fetchall() == []
