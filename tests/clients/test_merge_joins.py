"""Merge joins over btree indexes give the answers of hash joins, and join tables that no hash table has room for."""

import functools
import itertools
import os
import pathlib
import random
from collections.abc import Iterator

import psycopg
import pytest
from harness import runs, servers, waiting

JOINS = [
    "SELECT l.id, r.id FROM l JOIN r ON {on}",
    "SELECT l.id, r.id, r.note FROM l LEFT JOIN r ON {on}",
    "SELECT l.id, r.id FROM l RIGHT JOIN r ON {on} AND l.id < r.id",
    "SELECT l.id, r.id FROM l FULL JOIN r ON {on}",
    "SELECT l.id, r.id FROM l FULL JOIN r ON {on} AND l.id + r.id > 700",
    "SELECT l.id, r.id FROM l FULL JOIN (SELECT *, 400 AS bound FROM r) r ON {on} AND l.id > r.bound",
    "SELECT l.id, r.id FROM l JOIN r ON {on} WHERE l.note > 'n5' AND r.id %% 3 <> %(n)s",
    "SELECT l.id FROM l WHERE EXISTS (SELECT FROM r WHERE {on})",
    "SELECT l.id FROM l WHERE NOT EXISTS (SELECT FROM r WHERE {on} AND r.note <> l.note)",
    "SELECT count(*), sum(r.id) FROM l JOIN r ON {on}",
]
# A unique key, a key with ties and NULLs, an int beside a bigint, two keys in another order than the index has them.
CONDITIONS = ["l.id = r.id", "l.a = r.a", "l.a = r.id", "l.at = r.at AND r.a = l.a"]


def plan(connection: psycopg.Connection, query: str, values: dict | None = None) -> str:
    return "\n".join(row[0] for row in connection.execute(f"EXPLAIN VERBOSE {query}", values))


@pytest.fixture
def tables(server: servers.Server) -> Iterator[psycopg.Connection]:
    """Rows in segments, in memory and in the open transaction, some of them updated or deleted."""
    chance = random.Random(runs.SEED)
    with psycopg.connect(server.url(), autocommit=True) as connection:
        if not connection.execute("SELECT count(*) FROM pg_settings WHERE name LIKE 'quiver.%'").fetchall()[0][0]:
            pytest.skip("the plans are Quiver's")

        def write(ids: range) -> None:
            for table in "lr":
                rows = [(id, chance.choice([None, *range(60)]), id % 4, f"n{chance.randrange(9)}") for id in ids]
                with connection.cursor() as cursor:
                    insert = f"INSERT INTO {table} VALUES (%s, %s, date '2026-01-01' + %s::int, %s)"
                    cursor.executemany(insert, chance.sample(rows, len(rows) * 3 // 4))
                connection.execute(f"DELETE FROM {table} WHERE id % 17 = {chance.randrange(17)}")
                connection.execute(f"UPDATE {table} SET a = a + 1 WHERE id % 13 = {chance.randrange(13)}")

        connection.execute("CREATE TABLE l (id int PRIMARY KEY, a int, at date, note text) WITH (shards = 3)")
        connection.execute("CREATE TABLE r (id bigint PRIMARY KEY, a int, at date, note text)")
        connection.execute("CREATE INDEX ON l (a, at); CREATE INDEX ON r (a DESC, at DESC)")
        write(range(500))
        connection.execute("VACUUM")
        write(range(500, 700))
        connection.execute("BEGIN")
        write(range(700, 800))
        yield connection
        connection.execute("ROLLBACK")


@pytest.mark.slow
def test_a_merge_join_gives_the_rows_of_a_hash_join(tables: psycopg.Connection) -> None:
    for join, condition in itertools.product(JOINS, CONDITIONS):
        query, found = join.format(on=condition), {}
        for hashes in ["on", "off"]:
            tables.execute(f"SET enable_hashjoin = {hashes}")
            assert ("SortMergeJoin" in plan(tables, query, {"n": 0})) == (hashes == "off"), query
            found[hashes] = [sorted(tables.execute(query, {"n": n}).fetchall(), key=str) for n in range(2)]
        assert found["on"] == found["off"], query


@pytest.mark.slow
def test_the_rows_of_a_merge_join_can_be_sorted(tables: psycopg.Connection) -> None:
    orders = ["l.a, l.id, r.id", "l.a", "r.a", "l.a DESC", "l.a, r.a", "l.id"]
    for kind, order, more in itertools.product(["INNER", "LEFT", "RIGHT", "FULL"], orders, ["", "AND l.id < r.id"]):
        query = f"SELECT {order.removesuffix(' DESC')} FROM l {kind} JOIN r ON l.a = r.a {more} ORDER BY {order}"
        tables.execute("SET enable_hashjoin = on")
        expected = tables.execute(query).fetchall()
        tables.execute("SET enable_hashjoin = off")
        is_same = tables.execute(query).fetchall() == expected
        assert is_same, query


@pytest.mark.slow
def test_what_no_index_orders_is_hashed(tables: psycopg.Connection) -> None:
    tables.execute("SET enable_hashjoin = off")
    for query in ["SELECT * FROM l JOIN r USING (note)", "SELECT * FROM l WHERE a NOT IN (SELECT a FROM r)"]:
        assert "SortMergeJoin" not in plan(tables, query)


@pytest.mark.slow
def test_merge_joins_that_wait_for_their_clients_hold_no_threads(server: servers.Server) -> None:
    with psycopg.connect(server.url(), autocommit=True) as connection, psycopg.connect(server.url()) as reader:
        if not server.pid:
            pytest.skip("it needs Quiver's shards")
        connection.execute("CREATE TABLE many (id int PRIMARY KEY) WITH (shards = 64)")
        connection.execute("INSERT INTO many SELECT generate_series(1, 60000)")
        reader.execute(f"SET enable_hashjoin = off; SET statement_timeout = '{waiting.PATIENCE}s'")
        for cursor in "abcde":
            reader.execute(f"DECLARE {cursor} CURSOR FOR SELECT id FROM many x JOIN many y USING (id) ORDER BY id")
            assert reader.execute(f"FETCH 1 FROM {cursor}").fetchall() == [(1,)]
        assert reader.execute("SELECT sum(id) FROM many").fetchall() == [(60000 * 60001 // 2,)]


@pytest.mark.long
def test_tables_beyond_the_memory_limit_are_merged(tmp_path: pathlib.Path) -> None:
    if "QUIVER_BIN" not in os.environ:
        pytest.skip("it needs a server of its own")
    start = functools.partial(servers.quiver, os.environ["QUIVER_BIN"], str(tmp_path))
    # Writing segments of such rows takes more than the limit that the join has to keep.
    with start() as own, psycopg.connect(own.url(), autocommit=True) as connection:
        for table in "xy":
            connection.execute(f"CREATE TABLE {table} (id int PRIMARY KEY, v vector(1536))")
            rows = "SELECT g, %s::vector FROM generate_series(1, 12000) g"
            connection.execute(f"INSERT INTO {table} {rows}", [str([1] + [0] * 1535)])
            connection.execute(f"VACUUM {table}")
    query = "SELECT count(*), sum(vector_norm(x.v + y.v))::int FROM x JOIN y USING (id)"
    with start(options=["--memory-limit", "64MB"]) as own, psycopg.connect(own.url(), autocommit=True) as connection:
        assert "SortMergeJoin" in plan(connection, query)
        assert connection.execute(query).fetchall() == [(12_000, 24_000)]
        connection.execute("SET enable_mergejoin = off")
        assert connection.execute(query).fetchall() == [(12_000, 24_000)]
