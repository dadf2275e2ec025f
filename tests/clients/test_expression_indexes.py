"""An index on an expression serves only that expression, and the rows that an index finds are those that a scan finds."""

import pytest

COLUMNS = "id int, meta jsonb, name text"
KEYS = ["meta->>'doc'", "(meta->>'page')::int", "(meta->>'score')::float8", "lower(name)", "name"]
# The long names differ only after the place at which an index truncates its keys.
ROWS = """
SELECT g, jsonb_build_object('doc', CASE WHEN g % 97 > 0 THEN 'common prefix ' || g % 100 END, 'page', g % 200,
  'score', (g % 100) / 4.0, 'year', 2000 + g % 26), CASE WHEN g % 50 < 2 THEN repeat('Y', 600) ELSE 'N' END || g % 50
FROM generate_series({}, {}) g
"""
CONDITIONS = [
    "meta->>'doc' = 'common prefix 7'",
    "meta->>'doc' IN ('common prefix 7', 'common prefix 70', NULL)",
    "meta->>'doc' = 'common prefix 7' OR meta->>'doc' = 'common prefix 8'",
    "meta->>'doc' = 'common prefix 7' AND id > 900",
    "meta->>'doc' = 'common prefix 7' AND (meta->>'page')::int = 107",
    "meta->>'doc' IN ('common prefix 7', 'common prefix 8') AND meta->>'doc' IN ('common prefix 8', 'x')",
    "meta->>'doc' LIKE 'common prefix 7_%7'",
    "meta->>'doc' > 'common prefix 97'",
    "meta->>'doc' IS NULL",
    "(meta->>'page')::int > 3 AND (meta->>'page')::int <= 6",
    "(meta->>'page')::int BETWEEN 3 AND 6 AND (meta->>'page')::int <> 4",
    "(meta->>'page')::int < 2.5",
    "(meta->>'score')::float8 < 0.5",
    "lower(name) = repeat('y', 600) || '1'",
    "name = repeat('Y', 600) || '0'",
    "name = 'N7'",
    "name = 'N7' AND id % 100 = 7",
]


@pytest.fixture
def docs(admin):
    """The tables `docs` and `plain` have the same rows, and only `docs` has indexes."""
    admin.execute(f"CREATE TABLE docs ({COLUMNS}); CREATE TABLE plain ({COLUMNS})")
    for key in KEYS:
        admin.execute(f"CREATE INDEX ON docs (({key}))")
    in_both(admin, "INSERT INTO {t} " + ROWS.format(1, 2000))
    admin.execute("VACUUM docs")
    return admin


def in_both(connection, sql):
    for table in ("docs", "plain"):
        connection.execute(sql.replace("{t}", table))


def assert_same_rows(connection, sql):
    found, expected = (connection.execute(sql.replace("{t}", table)).fetchall() for table in ("docs", "plain"))
    assert found == expected, sql


def test_only_extremes_with_an_index_get_a_scan_each(docs):
    for query, scans, in_order in [
        ("min((meta->>'year')::int), max((meta->>'year')::int) FROM {t}", 1, 0),
        ("min(meta->>'doc'), max(meta->>'year') FROM {t}", 1, 0),
        ("min(upper(name)), max(upper(name)) FROM {t}", 1, 0),
        ("min((meta->>'page')::int), max((meta->>'page')::int) FROM {t}", 2, 2),
        ("min(name), max(meta->>'doc') FROM {t} WHERE id > 5", 2, 2),
        ("max((meta->>'page')::int::bigint) FROM {t}", 1, 1),
        ("max(page) FROM (SELECT (meta->>'page')::int AS page FROM {t}) pages", 1, 1),
        ("(SELECT max((meta->>'score')::float8) FROM {t})", 1, 1),
    ]:
        plan = "\n".join(line for (line,) in docs.execute("EXPLAIN SELECT " + query.replace("{t}", "docs")))
        found = (plan.count("CollectionScan"), plan.count("in order of"))
        assert found == (scans, in_order), plan
        # The later runs use a cached plan.
        for _ in range(3):
            assert_same_rows(docs, f"SELECT {query}")


@pytest.mark.slow
def test_indexes_find_the_rows_that_pass(docs):
    def check():
        for condition in CONDITIONS:
            assert_same_rows(docs, f"SELECT id FROM {{t}} WHERE {condition} ORDER BY id")

    check()
    in_both(docs, "INSERT INTO {t} " + ROWS.format(2001, 3500))
    in_both(docs, "DELETE FROM {t} WHERE id % 300 = 7")
    check()
    with docs.transaction():
        in_both(
            docs, """UPDATE {t} SET meta = meta || '{"doc": "common prefix 8"}', name = 'N8' WHERE id % 300 = 107"""
        )
        check()
