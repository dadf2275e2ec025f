"""Conditions that applications add to a search neither hide it from the planner nor cost it its cached plan."""

import pytest

NEAR = "v <-> '[100.3,0.1]'"
STORED = "v <-> (SELECT v FROM docs WHERE id = 100)"


@pytest.fixture
def docs(admin):
    admin.execute("""CREATE TABLE docs (id int PRIMARY KEY, model int, owner int, v vector(2));
        INSERT INTO docs SELECT g, g % 2, g % 10, ARRAY[g, g % 3] FROM generate_series(1, 1000) g;
        CREATE INDEX ON docs USING hnsw (v vector_l2_ops)""")
    yield admin
    admin.execute("DEALLOCATE ALL; DROP TABLE docs")


def explain(db, query):
    return "\n".join(row[0] for row in db.execute(f"EXPLAIN VERBOSE {query}"))


def ids(db, query):
    return [row[0] for row in db.execute(query)]


@pytest.mark.parametrize(
    ("condition", "holds"),
    [
        ("EXISTS (SELECT FROM docs WHERE owner = 7)", True),
        ("NOT EXISTS (SELECT FROM docs WHERE owner = 7)", False),
        ("7 IN (SELECT owner FROM docs)", True),
        ("70 IN (SELECT owner FROM docs)", False),
    ],
)
def test_a_condition_without_columns_is_part_of_the_search(docs, condition, holds):
    query = f"SELECT id FROM docs WHERE {condition} ORDER BY {NEAR} LIMIT 3"
    plan = explain(docs, query)
    assert "docs_v_idx" in plan
    assert "Join" not in plan
    assert ids(docs, query) == ([100, 99, 102] if holds else [])


@pytest.mark.parametrize(
    ("bound", "distance", "found"),
    [
        ("({})::real < 1.4", NEAR, [100, 99]),
        ("({})::numeric < 1.4", NEAR, [100, 99]),
        ("({})::numeric(9,0) <= 1", NEAR, [100, 99]),
        ("round((2 - ({}))::numeric, 1) >= 0.7", NEAR, [100, 99]),
        ("-floor({}) > -2", NEAR, [100, 99, 102]),
        ("{} < 1", STORED, [100]),
    ],
)
def test_a_bound_on_a_converted_distance_ends_the_search(docs, bound, distance, found):
    query = f"SELECT id FROM docs WHERE {bound.format(distance)} ORDER BY {distance} LIMIT 10"
    assert "within=" in explain(docs, query)
    assert ids(docs, query) == found


def test_a_users_function_named_round_is_no_bound(docs):
    docs.execute(
        "CREATE FUNCTION round(float8, int) RETURNS float8 IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN -$1; END'"
    )
    found = ids(docs, f"SELECT id FROM docs WHERE round({NEAR}, 1) < -1.4 ORDER BY {NEAR} LIMIT 1")
    docs.execute("DROP FUNCTION round(float8, int)")
    assert found == [102]


@pytest.mark.parametrize(
    ("condition", "values", "found", "is_cached"),
    [
        ("model = 1 AND owner = $1", [1, 9, 3], [101, 99, 103], True),
        ("model = $1", [1, 0, 1], [99, 100, 99], False),
    ],
)
def test_only_a_parameter_that_chooses_a_partial_index_needs_custom_plans(docs, condition, values, found, is_cached):
    docs.execute("CREATE INDEX half ON docs USING hnsw ((v::halfvec(2)) halfvec_l2_ops) WHERE model = 1")
    docs.execute(
        f"PREPARE s(int) AS SELECT id FROM docs WHERE {condition} ORDER BY v::halfvec(2) <-> '[100.3,0.1]' LIMIT 1"
    )
    assert [ids(docs, f"EXECUTE s({value})")[0] for value in values] == found
    assert (ids(docs, "SELECT generic_plans FROM pg_prepared_statements WHERE name = 's'") != [0]) == is_cached


def test_a_list_parameter_above_a_search_keeps_the_plan(docs):
    nearest = f"SELECT id FROM docs ORDER BY {NEAR} LIMIT 3"
    docs.execute(f"PREPARE s(int[]) AS SELECT id FROM ({nearest}) n WHERE id <> ALL ($1) ORDER BY id")
    lists = ["{100}", "{99,102}", "{}", "{100,NULL}", "{102}"]
    found = [ids(docs, f"EXECUTE s('{it}')") for it in lists]
    assert found == [[99, 102], [100], [99, 100, 102], [], [99, 100]]
    assert ids(docs, "SELECT generic_plans FROM pg_prepared_statements WHERE name = 's'") == [4]


@pytest.mark.parametrize(
    ("query", "found"),
    [
        ("SELECT id FROM docs WHERE owner = $2 ORDER BY coalesce(1 - (v <-> $1), 0) + id * 0.001 DESC", 101),
        ("SELECT id FROM docs WHERE owner = 1 ORDER BY coalesce(v <-> $1, 9) * $2 + id * 0.001", 101),
        ("SELECT id FROM docs WHERE owner = $2 ORDER BY CASE WHEN v IS NULL THEN 9 ELSE v <-> $1 END", 101),
        ("SELECT id FROM (SELECT id, v <-> $1 d FROM docs WHERE owner = $2) s ORDER BY d / max(d) OVER ()", 101),
        ("SELECT owner FROM docs WHERE id > $2 GROUP BY owner ORDER BY avg(v <-> $1)", 2),
    ],
)
def test_a_score_that_no_search_serves_keeps_its_plan(docs, query, found):
    docs.execute(f"PREPARE s(vector, int) AS {query} LIMIT 1")
    assert [ids(docs, "EXECUTE s('[100.3,0.1]', 1)") for _ in range(3)] == [[found]] * 3
    assert ids(docs, "SELECT generic_plans FROM pg_prepared_statements WHERE name = 's'") == [2]


@pytest.mark.parametrize(
    ("key", "generic"), [("$2 * (v <-> $1)", 0), ("CASE WHEN $2 > 0 THEN v <-> $1 ELSE id END", 2)]
)
def test_a_parameter_that_may_allow_a_search_is_known_to_the_planner(docs, key, generic):
    docs.execute(f"PREPARE s(vector, float8) AS SELECT id FROM docs ORDER BY {key} LIMIT 1")
    assert [ids(docs, "EXECUTE s('[100.3,0.1]', 1)") for _ in range(3)] == [[100]] * 3
    assert ids(docs, "SELECT generic_plans FROM pg_prepared_statements WHERE name = 's'") == [generic]
    assert ids(docs, "SELECT idx_scan FROM pg_stat_user_indexes WHERE indexrelname = 'docs_v_idx'") == [3]


def test_a_filter_that_may_fix_the_first_sort_key_gets_custom_plans(docs):
    docs.execute(
        "PREPARE s(vector, int[]) AS SELECT id FROM docs WHERE model = ANY($2) ORDER BY model, v <-> $1 LIMIT 1"
    )
    assert [ids(docs, "EXECUTE s('[100.3,0.1]', '{1}')") for _ in range(3)] == [[99]] * 3
    assert ids(docs, "SELECT generic_plans FROM pg_prepared_statements WHERE name = 's'") == [0]
