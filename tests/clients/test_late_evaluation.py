"""Functions run only for the rows that a selective join or a sort with a limit keeps. Those of the other rows would fail here."""

import psycopg
import pytest

ROWS = 5_000
TABLES = f"""
    CREATE TABLE owners AS SELECT g AS id, 'o' || g AS name FROM generate_series(0, 99) g;
    ALTER TABLE owners ADD PRIMARY KEY (id);
    CREATE TABLE facts AS SELECT g AS id, g % 100 AS owner, CASE WHEN g % 100 = 7 THEN g::text ELSE 'x' END AS value,
        CASE WHEN g % 100 = 7 THEN jsonb_build_array(g, -g) ELSE '{{}}' END AS doc FROM generate_series(1, {ROWS}) g;
    CREATE VIEW numbers AS SELECT id, owner, value::int AS number FROM facts;
"""
SEVENS = list(range(7, ROWS, 100))


@pytest.fixture(scope="module", params=["memory", "segments"])
def db(request, server, admin):
    admin.execute("CREATE DATABASE late")
    with psycopg.connect(server.url(), dbname="late", autocommit=True) as db:
        db.execute(TABLES)
        if request.param == "segments":
            db.execute("VACUUM")
        yield db
    admin.execute("DROP DATABASE late WITH (FORCE)")


@pytest.mark.slow(share=3)
@pytest.mark.parametrize(
    "query",
    [
        "SELECT number FROM numbers JOIN owners o ON o.id = owner WHERE name = %s",
        "SELECT number FROM owners o LEFT JOIN numbers ON o.id = owner WHERE name = %s",
        "SELECT number FROM numbers WHERE owner IN (SELECT id FROM owners WHERE name = %s)",
        "SELECT number FROM numbers n JOIN owners o ON o.id = n.owner + 0 AND o.id <= n.id WHERE name = %s",
        "SELECT e::int FROM facts, jsonb_array_elements(doc) e, owners o WHERE o.id = owner AND name = %s AND e > '0'",
        """SELECT max(e::int) FROM facts, jsonb_array_elements(doc) e
           WHERE owner IN (SELECT id FROM owners WHERE name = %s) GROUP BY id""",
    ],
)
def test_a_join_removes_rows_before_their_functions_run(db, query):
    for name, expected in [("o7", SEVENS), ("none", [])] * 3:
        assert sorted(number for (number,) in db.execute(query, [name], prepare=True)) == expected
    with pytest.raises(psycopg.DataError):
        db.execute(query, ["o8"], prepare=True)


def test_a_join_keeps_the_rows_that_need_no_partner(db):
    rows = "(SELECT id, owner, md5(value) AS hash FROM facts) f"
    for query, expected in [
        (f"SELECT count(hash) FROM {rows} LEFT JOIN owners o ON o.id = owner AND name = 'o7'", ROWS),
        (f"SELECT count(hash) FROM {rows} WHERE owner NOT IN (SELECT id FROM owners WHERE name = 'o7')", ROWS - 50),
        (f"SELECT count(hash) FROM {rows} JOIN (VALUES (7), (7)) o(id) ON o.id = owner", 100),
    ]:
        assert db.execute(query).fetchone() == (expected,), query


def test_a_sort_removes_rows_before_their_functions_run(db):
    query = "SELECT id, value::int + 1, upper(value) FROM facts ORDER BY abs(owner - 7), id DESC LIMIT 3 OFFSET %s"
    for offset in [0, 5, 40] * 2:
        expected = [(id, id + 1, str(id)) for id in SEVENS[::-1][offset : offset + 3]]
        assert db.execute(query, [offset], prepare=True).fetchall() == expected
