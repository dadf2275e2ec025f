"""Conditions, join keys and pages reach the tables of a view, through its joins, groups, windows and unions. The answers
are compared with those of the same queries planned without the optional rules."""

import collections
import re
from collections.abc import Iterator

import psycopg
import pytest

USERS = 4000
SETUP = f"""
CREATE TABLE users (id int PRIMARY KEY, name text, boss int, tags int[]);
CREATE TABLE posts (id int PRIMARY KEY, author int, title text, at int);
CREATE INDEX ON posts (author, at);
INSERT INTO users SELECT g, 'name ' || g % 50, nullif(g / 3, 0), ARRAY[g, g % 7] FROM generate_series(1, {USERS}) g;
INSERT INTO posts SELECT g, CASE WHEN g % 100 > 0 AND g / 2 % 5 > 0 THEN g / 2 + g % 3 END, 'title ' || g, g * 7919 % 10007
FROM generate_series(1, {2 * USERS}) g;
CREATE TABLE few AS SELECT g AS n, nullif(g * g * 31, 124) AS id, ARRAY[g, g * 9] AS ids FROM generate_series(1, 12) g;
VACUUM;
INSERT INTO posts VALUES (-1, 31, 'in memory', -1), (-2, 2, 'in memory', -2);
DELETE FROM posts WHERE id % 37 = 0
"""
RANKED = "SELECT author AS k, title, row_number() OVER (PARTITION BY author ORDER BY at) AS place FROM posts"
LATEST = "SELECT DISTINCT ON (author) author AS k, title FROM posts ORDER BY author, at DESC"
JOINED = "users u JOIN posts p ON p.author = u.id"
VIEWS = {
    "count": "SELECT id AS k, name, (SELECT count(*) FROM posts p WHERE p.author = u.id) FROM users u",
    "lookup": "SELECT id AS k, (SELECT name FROM users b WHERE b.id = u.boss) FROM users u",
    "array": "SELECT id AS k, ARRAY(SELECT title FROM posts WHERE author = u.id ORDER BY at)::text FROM users u",
    "having": "SELECT author AS k, count(*) FROM posts GROUP BY 1 HAVING count(*) > 1",
    "window": RANKED,
    "share": "SELECT author AS k, title, count(*) OVER (PARTITION BY author) FROM posts",
    "first": f"SELECT * FROM ({RANKED}) r WHERE place = 1",
    "latest": LATEST,
    "union": "SELECT id AS k, name FROM users UNION ALL SELECT author, title FROM posts",
    "with_first": f"SELECT id AS k, title FROM users LEFT JOIN ({RANKED}) r ON k = id AND place = 1",
    "with_latest": f"SELECT id AS k, title FROM users LEFT JOIN ({LATEST}) r ON k = id",
    "groups": f"SELECT u.id AS k, u.name, count(*) FROM {JOINED} GROUP BY u.id HAVING count(*) > 1",
    "distinct": f"SELECT DISTINCT u.id AS k, u.name FROM {JOINED} WHERE p.at % 2 = 0",
}
# These need rows with other keys, so a key must not reach their tables.
WHOLE = {
    "rank": "SELECT id AS k, rank() OVER (PARTITION BY name ORDER BY id) FROM users",
    "two_windows": "SELECT author AS k, count(*) OVER (PARTITION BY author), sum(at) OVER () FROM posts",
    "other_key": "SELECT DISTINCT ON (name) id AS k FROM users ORDER BY name, id DESC",
    "items": "SELECT id, unnest(tags) AS k FROM users",
    "shared_groups": f"SELECT u.boss AS k, count(*) FROM {JOINED} GROUP BY u.boss",
}
QUERIES = [
    "SELECT * FROM v WHERE k = 31",
    "SELECT * FROM v WHERE k = (SELECT min(id) FROM few)",
    "SELECT * FROM v WHERE k IN (SELECT id FROM few)",
    "SELECT * FROM few LEFT JOIN v ON v.k = few.id",
    "SELECT * FROM (SELECT * FROM v ORDER BY k LIMIT 9) page WHERE k < 5",
]


@pytest.fixture
def connection(server) -> Iterator[psycopg.Connection]:
    with psycopg.connect(server.url(), autocommit=True) as connection:
        for statement in SETUP.split(";"):
            connection.execute(statement)
        yield connection
        connection.execute("DROP TABLE users, posts, few")


def rows_read(connection: psycopg.Connection, query: str) -> int:
    plan = "\n".join(line for (line,) in connection.execute(f"EXPLAIN ANALYZE {query}"))
    return sum(map(int, re.findall(r"CollectionScan: (?:users|posts) .*\brows=(\d+)", plan)))


@pytest.mark.slow
def test_answers_do_not_depend_on_the_rows_that_are_left_out(connection: psycopg.Connection) -> None:
    pages = [
        "SELECT k FROM v ORDER BY k DESC LIMIT 7 OFFSET 3",
        "SELECT count(*) FROM (SELECT * FROM v LIMIT 9) page WHERE page::text IN (SELECT v::text FROM v)",
    ]
    for name, view in (VIEWS | WHOLE).items():
        # The ties of these views reach beyond the page.
        queries = QUERIES[:-1] if name in ("items", "shared_groups") else QUERIES
        for query in (f"WITH v AS NOT MATERIALIZED ({view}) {it}" for it in queries + pages):
            connection.execute("SET quiver.enable_optional_rules = off")
            expected = collections.Counter(map(str, connection.execute(query)))
            connection.execute("RESET quiver.enable_optional_rules")
            for _ in range(3):
                assert collections.Counter(map(str, connection.execute(query, prepare=True))) == expected, query


@pytest.mark.slow
def test_few_rows_are_read(connection: psycopg.Connection) -> None:
    queries = [f"WITH v AS ({view}) {query}" for view in VIEWS.values() for query in QUERIES]
    queries.append("WITH v AS (SELECT id AS k, unnest(tags) FROM users) " + QUERIES[3])
    for condition in ["v.k = ANY (few.ids)", "v.k = few.id OR v.k = few.n"]:
        view = "SELECT u.id AS k, b.name FROM users u LEFT JOIN users b ON b.id = u.boss"
        queries.append(f"SELECT * FROM few JOIN ({view}) v ON {condition}")
    read = {query: rows_read(connection, query) for query in queries}
    assert {query: rows for query, rows in read.items() if not 0 < rows < USERS / 4} == {}


def test_a_page_of_few_groups_has_no_rounds(connection: psycopg.Connection) -> None:
    page = f"SELECT u.id, count(*) FROM {JOINED} GROUP BY u.id ORDER BY u.id LIMIT "
    plans = [str(connection.execute(f"EXPLAIN {page} {rows}").fetchall()) for rows in (10, USERS)]
    assert ["TopKRounds" in plan for plan in plans] == [True, False]


def test_a_page_of_distinct_rows_has_rounds_in_any_order_of_its_tables(connection: psycopg.Connection) -> None:
    for tables in (JOINED, "posts p JOIN users u ON p.author = u.id"):
        query = f"SELECT DISTINCT u.id, u.name FROM {tables} ORDER BY u.id LIMIT 5"
        assert [id for id, _ in connection.execute(query)] == [1, 2, 3, 4, 6]
        assert 0 < rows_read(connection, query) < USERS / 4


def test_a_page_by_keys_of_two_tables_reads_few_rows(connection: psycopg.Connection) -> None:
    joined = "FROM posts p JOIN users u ON u.id = p.author"
    for query in [
        f"SELECT p.id {joined} ORDER BY p.author DESC, u.name, p.id LIMIT 5",
        f"SELECT DISTINCT ON (p.author) p.id, u.name {joined} ORDER BY p.author, p.at DESC LIMIT 5",
        f"SELECT p.author, max(u.name) {joined} GROUP BY p.author ORDER BY p.author LIMIT 5",
    ]:
        assert 0 < rows_read(connection, query) < USERS / 4, query


def test_a_condition_that_fails_on_no_particular_row_reaches_its_table(connection: psycopg.Connection) -> None:
    def is_in_scan(condition: str) -> bool:
        query = f"EXPLAIN SELECT 1 FROM users u JOIN posts p ON p.author = u.id WHERE u.boss > 1 AND {condition}"
        return not any("Join" in line and "filter=" in line for (line,) in connection.execute(query))

    ids = ", ".join(map(str, range(1, 99, 3)))
    conditions = [f"p.id IN ({ids})", "p.title ~ '7+$'", "int4range(1, 9) @> p.at", "split_part(p.title, ' ', 2) = '7'"]
    assert [it for it in conditions if not is_in_scan(it)] == []
    assert [
        it for it in ["p.title::int = 7", "'title 7' ~ p.title", "substr('ab', 1, p.at) = 'a'"] if is_in_scan(it)
    ] == []


def test_a_distance_between_two_rows_keeps_its_plan(connection: psycopg.Connection) -> None:
    connection.execute(
        "CREATE TABLE points AS SELECT g AS id, ARRAY[g * g]::vector(1) AS v FROM generate_series(1, 9) g"
    )
    connection.execute(
        "PREPARE closest (int) AS SELECT a.id FROM points a JOIN points b ON a.id < b.id WHERE a.id >= $1"
        " ORDER BY a.v <-> b.v LIMIT 1"
    )
    assert [connection.execute(f"EXECUTE closest({least})").fetchone() for least in (2, 5, 3)] == [(2,), (5,), (3,)]
    plans = "SELECT generic_plans FROM pg_prepared_statements WHERE name = 'closest'"
    assert connection.execute(plans).fetchone() == (2,)
    connection.execute("DROP TABLE points")
