"""Searches that cover several shards or partitions, which share the distance of their k-th row."""

import numpy as np
import pytest
from harness import recall, runs, vector_shapes

ROWS, QUERIES, PARTS = runs.sized(8_000, 40_000), runs.sized(15, 100), 4
LAYOUTS = {
    "shards": [f"WITH (shards = {PARTS})"],
    "shards with a partition key": [f"WITH (shards = {PARTS}, partition_key = tenant)"],
    "partitions": [
        "PARTITION BY HASH (id)",
        *(f"FOR VALUES WITH (MODULUS {PARTS}, REMAINDER {part})" for part in range(PARTS)),
    ],
}


@pytest.mark.slow
@pytest.mark.parametrize("layout", LAYOUTS)
def test_searches_are_complete_and_their_pages_do_not_overlap(admin, layout):
    rows, queries = vector_shapes.factors(np.random.default_rng(runs.SEED), ROWS, QUERIES, 32)
    table, (clause, *bounds) = recall.Table(admin, rows, queries, "l2"), LAYOUTS[layout]
    admin.execute(
        f"CREATE TABLE recall (id int PRIMARY KEY, v vector(32), tenant int GENERATED ALWAYS AS (id % 2) STORED) {clause}"
    )
    for part, bound in enumerate(bounds):
        admin.execute(f"CREATE TABLE recall_{part} PARTITION OF recall {bound}")
    table.insert(range(ROWS - 300))
    table.index()
    admin.execute("VACUUM recall")
    table.insert(range(ROWS - 300, ROWS))
    admin.execute("INSERT INTO recall (id) SELECT -n FROM generate_series(1, 5) n")
    assert table.recall() >= 0.97

    def search(condition, query, page="LIMIT 10"):
        sql = f"SELECT id FROM recall WHERE {condition} ORDER BY v <-> %b {page}"
        return [id for (id,) in admin.execute(sql, [query])]

    found = 0
    for query, distances in zip(queries, recall.distances(rows, queries, "l2"), strict=True):
        pages = [search("tenant = 0", query, f"LIMIT 10 OFFSET {offset}") for offset in (0, 10, 20)]
        assert len({id for page in pages for id in page}) == 30
        found += len(set(pages[0]) & set(2 * np.argsort(distances[::2])[:10]))
    assert found >= 0.97 * 10 * QUERIES

    # Rows without a vector fill a short result, however they are spread over the shards.
    short = search("id < 7", queries[0])
    assert sorted(short[:7]) == list(range(7))
    assert len(set(short[7:])) == 3
    assert max(short[7:]) < 0
