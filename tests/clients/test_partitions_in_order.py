"""The first rows in the order of a range key come from the first partitions, and equal those of a table without partitions."""

import os
import re
from collections.abc import Iterator

import psycopg
import pytest

COLUMNS = "(a int, b int, id int NOT NULL)"
# The rows leave a gap in `a`, reach beyond all ranges, and have NULLs and ties.
ROWS = """
    SELECT nullif(i * 37 % 130 - 10, 77), nullif(i % 7, 6), i FROM generate_series(1, 600) i
    WHERE i * 37 % 130 - 10 NOT BETWEEN 30 AND 49"""
TENS = [f"FROM ({low}) TO ({low + 10})" for low in range(0, 100, 10)]
HASHES = [f"WITH (MODULUS 2, REMAINDER {remainder})" for remainder in range(2)]
# The key and the bounds of each level. All levels but those by hash also get a default partition.
LAYOUTS = {
    "range": [("RANGE (a)", TENS)],
    "two keys": [("RANGE (a, b)", [f"FROM ({low}, 3) TO ({low + 10}, 3)" for low in range(0, 100, 10)])],
    "range, hash": [("RANGE (a)", TENS[::2]), ("HASH (id)", HASHES)],
    "list, range": [("LIST (b)", ["IN (0, 5)", "IN (1)"]), ("RANGE (a)", TENS[::2])],
    "range, range": [("RANGE (a)", ["FROM (0) TO (55)", "FROM (55) TO (90)"]), ("RANGE (a)", TENS[::2])],
    "another key": [("RANGE (b)", ["FROM (0) TO (2)", "FROM (2) TO (4)"]), ("RANGE (a)", TENS[::3])],
}
ORDERS = ["a", "a DESC", "a NULLS FIRST", "a DESC NULLS LAST", "a, b", "a DESC, b DESC", "a, b DESC", "b DESC, a"]
FILTERS = ["true", "a BETWEEN 0 AND 99", "a BETWEEN 15 AND 85 AND id % 9 = 0", "b = 1"]


@pytest.fixture
def db(server) -> Iterator[psycopg.Connection]:
    with psycopg.connect(server.url(), autocommit=True) as connection:
        connection.execute("DROP TABLE IF EXISTS parted, plain")
        yield connection


def add_partitions(db: psycopg.Connection, parent: str, levels: list) -> None:
    (key, bounds), *lower = levels
    clauses = [f"FOR VALUES {bound}" for bound in bounds] + ([] if key.startswith("HASH") else ["DEFAULT"])
    for number, clause in enumerate(clauses):
        below = f"PARTITION BY {lower[0][0]}" if lower else ""
        db.execute(f"CREATE TABLE {parent}_{number} PARTITION OF {parent} {clause} {below}")
        if lower:
            add_partitions(db, f"{parent}_{number}", lower)


def create(db: psycopg.Connection, levels: list) -> None:
    with db.transaction():
        db.execute(f"CREATE TABLE parted {COLUMNS} PARTITION BY {levels[0][0]}")
        add_partitions(db, "parted", levels)
        db.execute("CREATE INDEX ON parted (a, b)")
    db.execute(f"INSERT INTO parted {ROWS}")


@pytest.mark.slow
@pytest.mark.parametrize("layout", LAYOUTS)
def test_first_rows_equal_those_without_partitions(db, layout):
    create(db, LAYOUTS[layout])
    db.execute("CREATE TABLE plain AS SELECT * FROM parted")
    queries = [
        f"SELECT * FROM {{}} WHERE {condition} ORDER BY {order}, id LIMIT {limit} OFFSET 1"
        for order in ORDERS
        for condition, limit in zip(FILTERS, (90, 2, 11, 30), strict=True)
    ]
    queries += [f"SELECT min(a), max(a) FROM {{}} WHERE {condition}" for condition in FILTERS]
    with db.transaction(force_rollback=True):
        for table in ("parted", "plain"):
            db.execute(f"DELETE FROM {table} WHERE a BETWEEN 0 AND 8 OR a BETWEEN 88 AND 99")
        for query in queries:
            expected = db.execute(query.format("plain")).fetchall()
            # A repeated statement has a cached plan, which the inline executor may run.
            for _ in range(3):
                assert db.execute(query.format("parted")).fetchall() == expected, query


@pytest.mark.slow(share=2)
@pytest.mark.parametrize("direction", ["ASC", "DESC"])
def test_later_partitions_are_not_read(db, direction):
    create(db, [("RANGE (a)", [f"FROM ({low}) TO ({low + 2})" for low in range(0, 100, 2)])])
    query = f"SELECT * FROM parted WHERE a BETWEEN 0 AND 99 ORDER BY a {direction}, b {direction} LIMIT 3"
    plan = [line for (line,) in db.execute(f"EXPLAIN ANALYZE {query}")]
    scan = next(line for line in plan if "CollectionScan" in line)
    # The scan has a task for each core, which reads three rows. All partitions together would yield 120.
    assert 3 <= int(re.search(r"\brows=(\d+)", scan)[1]) <= 3 * os.cpu_count(), plan
