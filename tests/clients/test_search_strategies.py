"""How a search applies its filter, as EXPLAIN ANALYZE reports it. Every strategy must find the rows of an exact search."""

import re

import pytest

ORDER = "ORDER BY v <-> '[100.3,0.1]' LIMIT 5"
# This filter reads whole documents. One over a single field is so cheap that it always becomes a bitmap.
COSTLY = """NOT meta @> '{"n": 100}'"""


@pytest.fixture(params=[("hnsw", 1), ("ivfflat", 3)], ids=["hnsw", "ivfflat in shards"])
def docs(admin, request):
    method, shards = request.param
    admin.execute(
        f"CREATE TABLE docs (id int PRIMARY KEY, owner int, meta jsonb, v vector(2)) WITH (shards = {shards})"
    )
    admin.execute(
        "INSERT INTO docs SELECT g, g % 1000, jsonb_build_object('n', g), ARRAY[g, g % 3]::vector FROM generate_series(1, 10000) g"
    )
    admin.execute("CREATE TABLE owners (id int PRIMARY KEY, name text)")
    admin.execute("INSERT INTO owners SELECT g, 'owner ' || g FROM generate_series(0, 999) g")
    admin.execute(f"CREATE INDEX ON docs USING {method} (v vector_l2_ops)")
    admin.execute("CREATE INDEX ON docs (owner)")
    admin.execute("VACUUM")
    admin.execute("SET ivfflat.probes = 10")
    return admin


def reported(connection, query: str, order: str = ORDER) -> list[str]:
    """The strategy of each operator that has applied a filter, without the numbers of candidates."""
    plan = "\n".join(row[0] for row in connection.execute(f"EXPLAIN ANALYZE {query} {order}"))
    return [re.sub(r"\d+ ", "", found) for found in re.findall(r"filter: ([^\]]+)\]", plan)]


def strategies(connection, query: str) -> list[str]:
    """Like `reported`, and checks the rows of later executions, too."""
    found = reported(connection, query)
    rows = [connection.execute(f"{query} {ORDER}", prepare=True).fetchall() for _ in range(3)]
    connection.execute("SET enable_indexscan = off")
    exact = connection.execute(f"{query} {ORDER}").fetchall()
    connection.execute("RESET enable_indexscan")
    assert len(exact) == 5
    assert rows == [exact] * 3
    return found


@pytest.mark.slow
def test_only_a_selective_filter_becomes_a_bitmap(docs):
    assert strategies(docs, f"SELECT id FROM docs WHERE {COSTLY}") == ["candidates"]
    assert strategies(docs, "SELECT id FROM docs WHERE owner = 7") == ["bitmap"]
    assert strategies(docs, "SELECT id FROM docs WHERE meta->>'n' LIKE '%777'") == ["bitmap"]
    [far_away] = strategies(docs, "SELECT id FROM docs WHERE meta @? '$.n ? (@ > 5000)'")
    assert far_away.startswith("candidates")
    assert far_away.endswith("then bitmap")


@pytest.mark.slow
def test_a_filter_on_long_documents_is_worth_a_larger_sample(docs):
    docs.execute("UPDATE docs SET meta = jsonb_build_object('n', id % 61, 'text', repeat('x', 1000))")
    docs.execute("VACUUM FULL docs")
    # The path reads two keys, because a single one would come from the cache of fields.
    query = """SELECT id FROM docs WHERE jsonb_path_match(meta, '$.n == $value && $.text > ""', '{{"value": {}}}')"""
    for value in range(6):
        [strategy] = strategies(docs, query.format(value))
        assert "bitmap" not in strategy


@pytest.mark.slow(share=2)
def test_a_repeated_filter_gets_a_bitmap_and_keeps_it(docs):
    query = f"SELECT id FROM docs WHERE {COSTLY}"
    found = [reported(docs, query, f"ORDER BY v <-> '[{near},0]' LIMIT 5")[0] for near in range(12)]
    # The next page of the first search must get the same rows from it.
    assert reported(docs, query, "ORDER BY v <-> '[0,0]' LIMIT 5") == ["candidates"]
    first = found.index("bitmap")
    assert first > 0
    assert found == ["candidates"] * first + ["bitmap"] * (12 - first)


@pytest.mark.slow
def test_filters_with_changing_constants_get_bitmaps_from_a_field_with_few_values(docs):
    docs.execute("UPDATE docs SET meta = jsonb_build_object('year', id % 20)")
    docs.execute("VACUUM FULL docs")
    query = "SELECT id FROM docs WHERE (meta->>'year')::int <> {}"
    found = [reported(docs, query.format(year))[0] for year in range(15)]
    assert found[0] == "candidates"
    assert found[-3:] == ["bitmap"] * 3
    assert strategies(docs, query.format(0)) == ["candidates"]


@pytest.mark.slow
def test_joins_are_tried_on_candidates(docs):
    join = "SELECT d.id, name FROM docs d JOIN owners o ON o.id = d.owner"
    assert strategies(docs, join) == ["candidates"]
    rounds, search = strategies(docs, f"{join} WHERE name = 'owner 700'")
    assert rounds == "candidates, then complete plan"
    assert search == "bitmap"
    assert strategies(
        docs, "SELECT id FROM docs d WHERE id = 1 OR EXISTS (SELECT FROM owners o WHERE o.id = d.owner)"
    ) == ["candidates"]


@pytest.mark.slow(share=2)
def test_each_branch_of_a_union_chooses_for_itself(docs):
    docs.execute(
        "CREATE VIEW two AS SELECT * FROM docs WHERE owner = 90 UNION ALL SELECT * FROM docs WHERE owner <> 90"
    )
    assert strategies(docs, f"SELECT id FROM two WHERE {COSTLY}") == ["bitmap", "candidates"]
