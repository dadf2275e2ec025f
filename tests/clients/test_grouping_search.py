"""Grouping search: the best chunks of the best documents come from the index, and equal those of a plan without it."""

import random

import psycopg
import pytest

DISTANCE = "v <-> '[3,4]'"
BEST = f"SELECT DISTINCT ON (doc) doc, id, {DISTANCE} AS d FROM chunks {{}} ORDER BY doc, {DISTANCE}, id"
RANKED = (
    f"SELECT doc, id, {DISTANCE} AS d, row_number() OVER (PARTITION BY doc ORDER BY {DISTANCE}, id) AS n FROM chunks"
)
QUERIES = [
    f"SELECT doc, id FROM ({BEST.format('')}) best ORDER BY d, doc LIMIT 10",
    f"SELECT doc, id FROM ({BEST.format('WHERE id % 3 = 0')}) best ORDER BY d, doc LIMIT 10",
    f"SELECT doc, id FROM ({BEST.format('')}) best ORDER BY 1 - d DESC, doc LIMIT 10",
    f"SELECT doc, id FROM ({BEST.format('')}) best ORDER BY d, doc LIMIT 500",
    f"SELECT doc FROM chunks GROUP BY doc ORDER BY min({DISTANCE}), doc LIMIT 10",
    f"SELECT doc, id FROM ({RANKED}) ranked WHERE n = 1 ORDER BY d, doc LIMIT 10",
    f"SELECT doc, id FROM ({RANKED}) ranked WHERE n <= 3 ORDER BY d, id LIMIT 10",
]


@pytest.fixture
def empty_database():
    """These tests share their tables."""


@pytest.fixture(scope="module", params=["without NULLs", "with NULLs"])
def chunks(server, request):
    """A connection to a table with an index, and to a copy without one. Points on a grid have many equal distances."""
    numbers = random.Random(1)
    rows = [(n, n // 10, f"[{n // 10 % 15 + numbers.randrange(2)},{n // 150}]") for n in range(2000)]
    rows += [(2000, 0, None), (2001, 999, None)] if request.param == "with NULLs" else []
    with psycopg.connect(server.url(), autocommit=True) as db:
        db.execute("CREATE EXTENSION IF NOT EXISTS vector")
        db.execute("DROP TABLE IF EXISTS chunks, plain CASCADE")
        db.execute("CREATE TABLE chunks (id int PRIMARY KEY, doc int, v vector(2))")
        with db.cursor().copy("COPY chunks FROM STDIN") as copy:
            for row in rows:
                copy.write_row(row)
        db.execute("CREATE TABLE plain AS SELECT * FROM chunks")
        db.execute("CREATE INDEX chunks_v ON chunks USING hnsw (v vector_l2_ops)")
        yield db
        db.execute("DROP TABLE chunks, plain")


@pytest.mark.slow(share=4)
@pytest.mark.parametrize("query", QUERIES)
def test_the_index_finds_the_best_groups(chunks, query):
    assert "index=chunks_v" in str(chunks.execute(f"EXPLAIN {query}").fetchall())
    expected = chunks.execute(query.replace("chunks", "plain")).fetchall()
    for _ in range(3):
        assert chunks.execute(query).fetchall() == expected


def test_an_aggregate_that_needs_all_rows_of_a_group_reads_them(chunks):
    query = f"SELECT doc, count(*) FROM chunks GROUP BY doc ORDER BY min({DISTANCE}), doc LIMIT 10"
    assert chunks.execute(query).fetchall() == chunks.execute(query.replace("chunks", "plain")).fetchall()
