"""Programs read the estimate of EXPLAIN in place of a count, so it must be near the number of rows."""

import psycopg
import pytest

SETUP = """
CREATE TEMP TABLE kinds AS SELECT id, id % 5 AS family FROM generate_series(1, 100) id;
CREATE TEMP TABLE things AS SELECT id, id % 10 AS kind, jsonb_build_object('size', id % 4) AS meta
    FROM generate_series(1, 10000) id;
ALTER TABLE kinds ADD PRIMARY KEY (id);
ALTER TABLE things ADD PRIMARY KEY (id);
CREATE TEMP SEQUENCE numbers
"""


@pytest.fixture(scope="module")
def db(server):
    with psycopg.connect(server.url(), autocommit=True) as db:
        db.execute(SETUP)
        yield db


def estimate(db, query):
    return db.execute(f"EXPLAIN (FORMAT JSON) {query}").fetchone()[0][0]["Plan"]["Plan Rows"]


@pytest.mark.parametrize(
    "query",
    [
        "SELECT * FROM things WHERE kind = 3",
        "SELECT * FROM things WHERE meta->>'size' = '1'",
        "SELECT * FROM kinds WHERE family = 1",
        "SELECT kind, count(*) FROM things GROUP BY kind",
        "SELECT * FROM things JOIN kinds USING (id) WHERE family = 1",
        "SELECT * FROM things OFFSET 9000",
        "SELECT * FROM generate_series(1, 2)",
    ],
)
def test_the_estimate_is_near_the_count(db, query):
    assert estimate(db, query) == pytest.approx(len(db.execute(query).fetchall()), rel=0.2)


def test_an_estimate_has_no_effects(db):
    estimate(db, "SELECT * FROM things WHERE nextval('numbers') > id")
    assert db.execute("SELECT nextval('numbers')").fetchone() == (1,)
