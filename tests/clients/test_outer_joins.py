"""An outer join becomes an inner one under a condition that rejects its padded rows, and under no other."""

import collections
import re
from collections.abc import Iterator

import psycopg
import pytest

ROWS = 3000
SETUP = f"""
CREATE TABLE authors AS SELECT g AS id, g % 2 AS k, ARRAY[g, g + 1] AS friends FROM generate_series(1, {ROWS}) g;
CREATE TABLE books AS SELECT g AS id, g * 2 AS author, 'Title ' || g AS title, jsonb_build_object('n', g) AS meta,
    ARRAY[g] AS tags, g * 1.5 AS price, date '2020-01-01' + g AS published FROM generate_series(1, 20) g;
ALTER TABLE authors ADD PRIMARY KEY (id);
CREATE FUNCTION strict_id(int) RETURNS int LANGUAGE plpgsql STRICT STABLE AS $$ BEGIN RETURN $1; END $$;
CREATE FUNCTION lax_id(int) RETURNS int LANGUAGE plpgsql STABLE AS $$ BEGIN RETURN coalesce($1, 5); END $$;
VACUUM
"""
JOINED = "SELECT a.id, b.id FROM authors a LEFT JOIN books b ON b.author = a.id"
REJECTING = [
    "WHERE b.meta ->> 'n' = '5'",
    "WHERE b.meta @> '{\"n\": 5}'",
    "WHERE (b.meta ->> 'n')::int = 5",
    "WHERE lower(b.title) = 'title 5' OR b.price > 29",
    "WHERE b.tags && ARRAY[5]",
    "WHERE 5 = ANY (b.tags)",
    "WHERE b.id = ANY ('{4,5}')",
    "WHERE b.id + 1 = 6",
    "WHERE extract(day FROM b.published) = 6",
    "WHERE strict_id(b.id) = 5",
    "JOIN books sequel ON sequel.id = b.id + 1",
    "WHERE EXISTS (SELECT FROM books sequel WHERE sequel.id = b.id + 1)",
]
ACCEPTING = [
    "WHERE coalesce(b.id, 5) = 5",
    "WHERE lax_id(b.id) = 5",
    "WHERE concat(b.title) = ''",
    "WHERE b.tags || 1 = '{1}'",
    "WHERE NOT b.id = ANY ('{}')",
    "WHERE b.id <> ALL ('{}')",
    "WHERE a.k IN (b.id, 1)",
    "WHERE NOT (b.id = 5 AND a.k = 0)",
    "WHERE lower(b.title) = 'title 5' OR a.id = 1",
    "WHERE (b.meta ? 'n') IS NOT TRUE",
    "JOIN books sequel ON sequel.id = coalesce(b.id, 1)",
    "LEFT JOIN books sequel ON sequel.id = b.id + 1",
    "WHERE NOT EXISTS (SELECT FROM books sequel WHERE sequel.id = b.id + 1)",
]


@pytest.fixture
def connection(server) -> Iterator[psycopg.Connection]:
    with psycopg.connect(server.url(), autocommit=True) as connection:
        for statement in SETUP.split(";\n"):
            connection.execute(statement)
        yield connection
        connection.execute("DROP TABLE authors, books; DROP FUNCTION strict_id, lax_id")


def authors_read(connection: psycopg.Connection, query: str) -> float:
    plan = "\n".join(line for (line,) in connection.execute(f"EXPLAIN ANALYZE {query}"))
    counts = re.findall(r"CollectionScan: authors .*\brows=([\d.]+)( K)?", plan)
    return sum(float(count) * (1000 if unit else 1) for count, unit in counts)


@pytest.mark.slow
def test_the_answers_are_those_of_the_outer_join(connection: psycopg.Connection) -> None:
    for query in (f"{JOINED} {rest}" for rest in REJECTING + ACCEPTING):
        connection.execute("SET quiver.enable_optional_rules = off")
        expected = collections.Counter(connection.execute(query))
        connection.execute("RESET quiver.enable_optional_rules")
        assert expected, query
        for _ in range(3):
            assert collections.Counter(connection.execute(query, prepare=True)) == expected, query


def test_the_preserved_table_is_searched_by_key(connection: psycopg.Connection) -> None:
    read = {rest: authors_read(connection, f"{JOINED} {rest}") for rest in REJECTING}
    assert {rest: rows for rest, rows in read.items() if not 0 < rows < ROWS / 4} == {}


def test_a_key_passes_a_lateral_function(connection: psycopg.Connection) -> None:
    query = "SELECT count(*) FROM authors a CROSS JOIN unnest(a.friends) JOIN books b ON a.id = b.author"
    assert connection.execute(query).fetchone() == (40,)
    assert 0 < authors_read(connection, query) < ROWS / 4
