"""Indexes serve an OR whatever its sides compute, and give the rows that a scan gives."""

import re

import psycopg
import pytest

ROWS = 4_000
COLUMNS = "(id int, n int, email text, title text, body text, meta jsonb)"
INDEXES = [
    "(n)",
    "(lower(email))",
    "USING gin (lower(email) gin_trgm_ops)",
    "(((meta ->> 'a')::int))",
    "((n + 1), id)",
    "((CASE WHEN n <> 0 AND 100 / n > 40 THEN 1 ELSE 0 END))",
    "(upper(title)) WHERE id < 100",
    "USING gin (to_tsvector('english', title))",
    "USING gin (to_tsvector('english', body))",
]
WORDS = "to_tsvector('english', {}) @@ plainto_tsquery('english', %(word)s)"
INDEXED = [
    "n = %(number)s OR lower(email) = %(email)s",
    "n = 5 OR (meta ->> 'a')::int = %(number)s",
    "n = 5 OR n + 1 = %(number)s",
    "n = 5 OR upper(title) = 'W7X'",
    "n = 0 OR (n = %(number)s AND 100 / n > 1)",
    "lower(email) LIKE '%%r17@%%' OR lower(email) LIKE '%%r2999@%%'",
    "CASE WHEN n <> 0 AND 100 / n > 40 THEN 1 ELSE 0 END = 1",
    f"{WORDS.format('title')} OR {WORDS.format('body')}",
]
SCANNED = ["n = 5 OR upper(email) = 'USER7@X'", "n = 5 OR length(body) = %(number)s"]
VALUES = [{"number": number, "email": f"user{number}@x", "word": f"w{number}x"} for number in (7, 0, 9, 11)]


@pytest.fixture(scope="module")
def db(server, admin):
    admin.execute("CREATE DATABASE alternatives")
    with psycopg.connect(server.url(), dbname="alternatives", autocommit=True) as db:
        db.execute(f"CREATE EXTENSION pg_trgm; CREATE TABLE plain {COLUMNS}; CREATE TABLE indexed {COLUMNS}")
        db.execute(f"""INSERT INTO plain SELECT i, i, 'User' || i || '@x', CASE WHEN i % 11 > 0 THEN 'w' || i % 300 || 'x' END,
            CASE WHEN i % 13 > 0 THEN 'w' || i * 7 % 400 || 'x and w' || i % 500 || 'x' END, jsonb_build_object('a', i)
            FROM generate_series(0, {ROWS - 1}) i""")
        for index in INDEXES:
            db.execute(f"CREATE INDEX ON indexed {index}")
        for column in ("title", "body"):
            db.execute(f"CREATE INDEX ON indexed USING bm25 ({column}) WITH (text_config = 'english')")
        db.execute("INSERT INTO indexed TABLE plain")
        db.execute("VACUUM indexed")
        yield db
    admin.execute("DROP DATABASE alternatives WITH (FORCE)")


def rows_by_index(db, condition, values):
    plan = db.execute(f"EXPLAIN (ANALYZE, VERBOSE) SELECT count(*) FROM indexed WHERE {condition}", values)
    return sum(int(count) for count in re.findall(r"rows_by_index=(\d+)\b(?![. ]\d* ?K)", str(plan.fetchall())))


@pytest.mark.slow
@pytest.mark.parametrize("condition", INDEXED + SCANNED)
def test_an_or_gives_the_rows_of_a_scan(db, condition):
    for values in VALUES:
        query = f"SELECT id FROM {{}} WHERE {condition} ORDER BY id"
        found, expected = (db.execute(query.format(it), values, prepare=True).fetchall() for it in ("indexed", "plain"))
        assert found == expected and found
    assert (0 < rows_by_index(db, condition, VALUES[0]) < ROWS / 16) == (condition in INDEXED)


TITLE, BODY = "(title <@> %(word)s)", "(body <@> %(word)s)"


@pytest.mark.parametrize(
    "condition",
    [
        f"{TITLE} < 0 OR {BODY} < 0",
        f"2 * coalesce({TITLE}, 0) + {BODY} < 0",
        f"2 * {TITLE} + {BODY} < -1",
        f"{BODY} < -1 OR sqrt(1 + {BODY}) < 0.5",
    ],
)
def test_conditions_on_several_scores_use_their_indexes(db, condition):
    for values in VALUES:
        found = db.execute(f"SELECT id FROM indexed WHERE {condition} ORDER BY id", values, prepare=True).fetchall()
        computed = db.execute(f"SELECT id, {condition} FROM indexed ORDER BY id", values)
        assert found == [(id,) for id, passes in computed if passes] and found
    assert 0 < rows_by_index(db, condition, VALUES[0]) < ROWS / 16
