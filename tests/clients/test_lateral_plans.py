"""A subquery that sorts by a distance keeps one plan for all outer rows, unless the values of some rows would allow a search."""

import pytest

OUTER_ROWS = 20


@pytest.fixture
def tables(admin):
    admin.execute(
        f"""CREATE TABLE items AS SELECT i AS id, least(i % 10, 1) AS tenant, ARRAY[i % 100, i / 100]::halfvec(2) AS v
        FROM generate_series(1, 3000) i;
        ALTER TABLE items ADD PRIMARY KEY (id);
        CREATE INDEX large_tenant ON items USING hnsw (v halfvec_l2_ops) WHERE tenant = 1;
        CREATE TABLE asked AS SELECT i AS id, least(i - 1, 1) AS tenant, ARRAY[i, i]::halfvec(2) AS v
        FROM generate_series(1, {OUTER_ROWS}) i"""
    )
    return admin


def lateral(rest):
    return f"SELECT sum(found.id) FROM asked a, LATERAL (SELECT id FROM items i {rest} LIMIT 1) found"


def test_an_outer_row_without_an_index_does_not_take_it_from_the_others(tables):
    for _ in range(3):
        tables.execute(lateral("WHERE i.tenant = a.tenant ORDER BY i.v <-> a.v"), prepare=True)
    scans = tables.execute("SELECT idx_scan FROM pg_stat_user_indexes WHERE indexrelname = 'large_tenant'").fetchone()
    assert scans == (3 * (OUTER_ROWS - 1),)


@pytest.mark.parametrize(
    "rest",
    ["WHERE i.id IN (a.id, 7) ORDER BY i.v <-> a.v", "WHERE i.id < a.id * 5 ORDER BY (i.v <-> a.v) + 0.1 * i.id"],
)
def test_a_sort_that_no_search_can_replace_has_one_plan(tables, rest):
    plan = [line for (line,) in tables.execute(f"EXPLAIN {lateral(rest)}")]
    assert any("CollectionScan: items" in line for line in plan), plan


def test_a_prepared_sort_of_looked_up_rows_keeps_its_plan_and_its_ties(tables):
    tables.execute("UPDATE items SET v = NULL WHERE id % 7 = 0")
    tables.execute("PREPARE among (int[]) AS SELECT id FROM items WHERE id = ANY ($1) ORDER BY v <-> '[0,0]' LIMIT 6")
    for _ in range(3):
        found = tables.execute("EXECUTE among('{100,700,70,7,1,14,21,101}')").fetchall()
        assert [id for (id,) in found] == [1, 100, 101, 7, 14, 21]
    counts = "SELECT generic_plans, custom_plans FROM pg_prepared_statements WHERE name = 'among'"
    assert tables.execute(counts).fetchone() == (2, 1)
    # So many keys are not looked up, and a custom plan may search an index for them.
    tables.execute(f"EXECUTE among(ARRAY{list(range(10_001))})")
    assert tables.execute(counts).fetchone() == (2, 2)


def test_a_computed_list_that_is_too_long_to_look_up_gets_a_custom_plan(tables):
    tables.execute(
        """PREPARE listed (text) AS
        SELECT id FROM items WHERE id = ANY (string_to_array($1, ',')::int[]) ORDER BY v <-> '[0,0]' LIMIT 1"""
    )
    for count in [5, 5, 10_001, 5]:
        assert tables.execute(f"EXECUTE listed('{','.join(map(str, range(count)))}')").fetchall() == [(1,)]
    counts = "SELECT generic_plans, custom_plans FROM pg_prepared_statements WHERE name = 'listed'"
    assert tables.execute(counts).fetchone() == (2, 2)
