"""Statements that discard most of their rows must not read the long values of those rows, or the rows themselves."""

import random
import re
from collections.abc import Iterator

import psycopg
import pytest

SETUP = """
CREATE TABLE docs (id int PRIMARY KEY, at int, body text, v vector(100), during int4range, net cidr, meta jsonb);
INSERT INTO docs SELECT g, g * 7919 % 1000, repeat(md5(g::text), 10), array_fill(g, ARRAY[100])::vector,
  int4range(g * 10, CASE WHEN g > 1 THEN g * 10 + 10 END), set_masklen('1.0.0.0'::inet + g * 256, 24)::cidr,
  jsonb_build_object('n', g)
FROM generate_series(1, 8000) g;
CREATE INDEX ON docs (at);
CREATE INDEX ON docs USING gist (during);
CREATE INDEX ON docs USING gist (net inet_ops);
CREATE INDEX ON docs USING gin (meta);
CREATE INDEX ON docs USING hnsw (v vector_l2_ops);
CREATE TABLE tags AS SELECT g / 2 AS doc, g % 7 AS tag FROM generate_series(1, 6000) g
"""
PAGES = [
    "SELECT id, body, v::text FROM docs ORDER BY id",
    "SELECT id, body FROM docs WHERE id %% 3 > 0 ORDER BY at DESC, id",
    "SELECT id, body FROM docs ORDER BY md5(id::text)",
    "SELECT id, tag, body FROM docs LEFT JOIN tags ON doc = id ORDER BY id, tag",
    "SELECT id, count(tag), body FROM docs LEFT JOIN tags ON doc = id GROUP BY id ORDER BY 2, id",
    "SELECT * FROM (SELECT id, body FROM docs ORDER BY id LIMIT 300 OFFSET 7) s",
]


@pytest.fixture
def connection(server) -> Iterator[psycopg.Connection]:
    with psycopg.connect(server.url(), autocommit=True) as connection:
        connection.execute(SETUP)
        connection.execute("VACUUM")
        yield connection


def plan_of(connection: psycopg.Connection, query: str) -> str:
    return "\n".join(line for (line,) in connection.execute(f"EXPLAIN (ANALYZE, VERBOSE) {query}"))


def rows_by_index(connection: psycopg.Connection, query: str) -> int:
    """The rows that indexes have named, or that were found without a scan."""
    plan = plan_of(connection, query)
    counts = re.findall(r"rows_by_index=([\d.]+)( K)?", plan)
    assert counts, plan
    return round(sum(float(count) * (1000 if thousands else 1) for count, thousands in counts))


@pytest.mark.slow
def test_the_pages_of_a_cached_plan_are_slices_of_the_whole_result(connection) -> None:
    dice = random.Random(1)
    connection.execute("UPDATE docs SET at = at + 1, body = upper(body) WHERE id % 50 = 0")
    for query in PAGES:
        rows = connection.execute(query, ()).fetchall()
        offsets = [0, 20, 40, 0, 17, 100, 290, 3000, 3100, 2900, len(rows) - 3, len(rows) + 50]
        for offset in offsets:
            limit = dice.choice([0, 1, 20, 20, 20, 90])
            page = connection.execute(f"{query} LIMIT %s OFFSET %s", (limit, offset), prepare=True).fetchall()
            assert page == rows[offset : offset + limit], (query, limit, offset)


def test_pages_by_a_key_with_ties_do_not_overlap(connection) -> None:
    query = "SELECT id FROM docs ORDER BY at LIMIT 25 OFFSET %s"
    ids = [id for offset in range(0, 1000, 25) for (id,) in connection.execute(query, (offset,), prepare=True)]
    assert len(set(ids)) == 1000


def test_few_rows_are_read(connection) -> None:
    probes = "(SELECT g * 1500 AS x FROM generate_series(1, 50) g) p"
    near = "v <-> array_fill(1, ARRAY[100])::vector < 50000"
    for query, most in [
        ("SELECT * FROM docs ORDER BY id LIMIT 10 OFFSET 7000", 10),
        ("SELECT * FROM docs WHERE id % 10 > 0 ORDER BY at, id LIMIT 10 OFFSET 6000", 30),
        ("SELECT id FROM docs WHERE during @> 70000", 40),
        (f"SELECT id FROM {probes} JOIN docs ON during && int4range(x, x + 5)", 50 * 50),
        (f"SELECT id FROM {probes} JOIN docs ON net >>= '1.0.0.0'::inet + x * 20", 50),
        (f"SELECT id FROM docs WHERE meta @> ANY (ARRAY(SELECT jsonb_build_object('n', x) FROM {probes}))", 5),
        (f"SELECT id FROM docs WHERE {near} LIMIT 3", 3),
    ]:
        assert 0 < rows_by_index(connection, query) <= most, plan_of(connection, query)


@pytest.mark.slow
def test_long_values_are_fetched_for_the_rows_that_remain(connection) -> None:
    joined = "FROM docs LEFT JOIN tags ON doc = id"
    for query, rows in [
        (f"SELECT docs.* {joined} ORDER BY tag, id LIMIT 10", 10),
        (f"SELECT docs.*, count(tag) AS n {joined} GROUP BY id ORDER BY n DESC LIMIT 10", 10),
        (f"SELECT docs.* {joined} GROUP BY id HAVING sum(tag) * id = 5", 1),
        ("SELECT *, rank() OVER (ORDER BY at) FROM docs ORDER BY id LIMIT 10", 10),
        ("SELECT * FROM docs ORDER BY meta ->> 'n' LIMIT 10", 10),
    ]:
        plan = plan_of(connection, query)
        assert re.search(rf"FetchColumns: \[docs.body, docs.v\].*rows={rows}\b", plan), plan
        assert not re.search(r"CollectionScan: docs columns=\[[^]]*\b(body|v)\b", plan), plan
    plan = plan_of(connection, f"SELECT count(*) FROM (SELECT docs.*, count(tag) {joined} GROUP BY id) s")
    assert not re.search(r"FetchColumns|CollectionScan: docs columns=\[[^]]*\b(body|v)\b", plan), plan


def test_a_materialized_query_reads_only_the_columns_that_its_readers_use(connection) -> None:
    queries = "WITH a AS MATERIALIZED (SELECT * FROM docs), b AS MATERIALIZED (SELECT * FROM a WHERE at < 5)"
    plan = plan_of(connection, f"{queries} SELECT id, (SELECT max(at) FROM a) FROM b LIMIT 3")
    assert set(re.findall(r"CollectionScan: docs columns=\[([^]]*)", plan)) == {"id, at"}, plan


@pytest.mark.slow
def test_samples_and_filtered_windows_fetch_the_vectors_of_their_own_rows(connection) -> None:
    connection.execute("UPDATE docs SET at = at + 1 WHERE id % 50 = 0")
    numbered = "(SELECT *, row_number() OVER (PARTITION BY id % 30 ORDER BY at + 0, id) AS n FROM docs) s"
    for source, counts in [
        ("docs TABLESAMPLE SYSTEM (5)", range(200, 600)),
        ("docs d TABLESAMPLE BERNOULLI (5) REPEATABLE (1)", range(200, 600)),
        ("docs WHERE random() < 0.1 AND id % 2 = 0", range(200, 600)),
        ("docs ORDER BY random() LIMIT 7", [7]),
        (f"{numbered} WHERE n = 2", [30]),
    ]:
        query = f"SELECT id, v FROM {source}"
        plan = plan_of(connection, query)
        assert "FetchColumns: [docs.v]" in plan, plan
        for _ in range(3):
            rows = connection.execute(query, prepare=True).fetchall()
            assert len(rows) in counts, query
            assert all(vector[1:-1].split(",") == [str(id)] * 100 for id, vector in rows), query
    seeded = "FROM docs TABLESAMPLE BERNOULLI (5) REPEATABLE (1) ORDER BY id"
    narrow, wide = (connection.execute(f"SELECT {columns} {seeded}").fetchall() for columns in ["id", "id, body"])
    assert narrow == [row[:1] for row in wide]
