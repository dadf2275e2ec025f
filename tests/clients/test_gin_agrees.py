"""A gin or gist index never changes an answer: random conditions run on a table with indexes and on a copy without them."""

import json
import os
import random

import psycopg
import pytest
from harness import runs

ROUNDS = int(os.environ.get("QUIVER_GIN_ROUNDS", runs.sized("40", "200")))
WORDS = [
    "cat",
    "cats",
    "catalog",
    "dog",
    "dogma",
    "bird",
    "fish",
    "fisher",
    "tree",
    "street",
    "the",
    "of",
    "οδός",
    "ΟΔΌΣ",
    "Straße",
    "50%",
    "a_b",
]
WORDS += [f"w{number}x" for number in range(30)]
LEXEMES = [word for word in WORDS if word.isascii() and word.isalnum()]
VECTOR = "to_tsvector('english', body)"
COLUMNS = """(id int, tenant int, title text, body text, doc jsonb, tsv tsvector GENERATED ALWAYS AS
    (setweight(to_tsvector('simple', title), 'A') || to_tsvector('simple', body)) STORED)"""
INDEXES = {
    "gin": ["gin (tsv)", f"gin ({VECTOR})", "gin (title gin_trgm_ops, lower(body) gin_trgm_ops)", "gin (doc)"],
    "gist": ["gist (tsv)", f"gist ({VECTOR}) WHERE id >= 0", "gist (title gist_trgm_ops)", "gin (doc jsonb_path_ops)"],
}


def text(chance, most):
    return None if chance.random() < 0.03 else " ".join(chance.choices(WORDS, k=chance.randint(0, most)))


def document(chance, depth=3):
    if depth == 0 or (depth < 3 and chance.random() < 0.5):
        return chance.choice([None, True, 1, 1.0, 2, -3, "x", 'q"'])
    if chance.random() < 0.25:
        return [document(chance, depth - 1) for _ in range(2)]
    return {key: document(chance, depth - 1) for key in chance.sample("abc", 2)}


def tsquery(chance, depth=3):
    if depth == 0 or chance.random() < 0.3:
        word = chance.choice(LEXEMES)
        return chance.choice([word] * 4 + [f"{word[:2]}:*", f"{word}:A", f"{word}:*D"])
    if chance.random() < 0.2:
        return f"!{tsquery(chance, depth - 1)}"
    return f"({tsquery(chance, depth - 1)} {chance.choice(['&', '|', '|', '<->', '<2>'])} {tsquery(chance, depth - 1)})"


def predicate(chance, start, depth=2):
    path = start + "".join(chance.choices([".a", ".b", ".c", ".a", ".b", "[*]", ".*"], k=chance.randint(1, 2)))
    if depth == 0 or chance.random() < 0.5:
        return f"{path} {chance.choice(['==', '==', '==', '!='])} {json.dumps(document(chance, 0))}"
    one, other, inner = (predicate(chance, it, depth - 1) for it in [start, start, "@"])
    return chance.choice([f"({one} && {other})", f"({one} || {other})", f"!({one})", f"exists({path} ? ({inner}))"])


def condition(chance):
    one, other = chance.sample(WORDS, 2)
    mode = chance.choice(["", "strict "])
    sql, value = chance.choice(
        [
            ("tsv @@ %s::tsquery", tsquery(chance)),
            (f"{VECTOR} @@ to_tsquery('english', %s)", tsquery(chance)),
            ("title LIKE %s", chance.choice([f"%{one}%", f"{one}%", f"%{one[1:]} {other[:2]}_%"])),
            ("title ILIKE %s", f"%{one}%"),
            ("lower(body) LIKE %s", f"%{one} {other}%"),
            ("title = %s", one),
            ("title ~ %s", chance.choice([f"({one}|{other})s?$", f"{one}.*{other}", f"({one})?[a-c]at", f"{one}|."])),
            ("title ~* %s", rf"\m{one}+ (?!{other})"),
            (f"title {chance.choice(['%%', '%%>', '%%>>'])} %s", chance.choice([one, f"{one} {other}"])),
            ("doc @@ %s::jsonpath", mode + predicate(chance, "$")),
            ("doc @? %s::jsonpath", f"{mode}$ ? ({predicate(chance, '@')})"),
        ]
    )
    return sql, [value]


@pytest.fixture
def empty_database():
    """These tests share their tables."""


@pytest.fixture(scope="module", params=INDEXES)
def tables(server, request):
    """Both tables have rows in a segment and in memory, and deleted ones in each."""
    chance = random.Random(runs.SEED)
    with psycopg.connect(server.url(), autocommit=True) as connection:
        connection.execute("CREATE SCHEMA gin_agrees; SET search_path = gin_agrees, public")
        connection.execute("CREATE EXTENSION IF NOT EXISTS pg_trgm")
        connection.execute(f"CREATE TABLE indexed {COLUMNS}; CREATE TABLE plain {COLUMNS}")
        for index in [*INDEXES[request.param], "btree (tenant)"]:
            connection.execute(f"CREATE INDEX ON indexed USING {index}")
        for ids in [range(1100), range(1100, 1300)]:
            rows = [(id, id % 40, text(chance, 3), text(chance, 9), json.dumps(document(chance))) for id in ids]
            for table in ["indexed", "plain"]:
                with connection.cursor().copy(f"COPY {table} FROM STDIN") as copy:
                    for row in rows:
                        copy.write_row(row)
                if ids.start == 0:
                    connection.execute(f"VACUUM {table}")
                connection.execute(f"DELETE FROM {table} WHERE id % 17 = 0")
        yield connection
        connection.execute("DROP SCHEMA gin_agrees CASCADE")


def agree(connection, query, values):
    """Returns whether the query found rows."""
    expected = connection.execute(query.format("plain"), values).fetchall()
    for prepare in [False, True]:
        assert connection.execute(query.format("indexed"), values, prepare=prepare).fetchall() == expected, (
            query,
            values,
        )
    return bool(expected)


@pytest.mark.slow
@pytest.mark.share(2)
def test_conditions(tables):
    chance, found = random.Random(runs.SEED + 1), 0
    for _ in range(3 * ROUNDS):
        (one, values), (other, more) = condition(chance), condition(chance)
        choices = [(one, values)] * 3 + [(f"{one} AND tenant = 7", values)]
        where, values = chance.choice(choices + [(f"{one} {op} {other}", values + more) for op in ["AND", "OR"]])
        found += agree(tables, f"SELECT id FROM {{}} WHERE {where} ORDER BY id", values)
    assert found > ROUNDS


@pytest.mark.slow
def test_first_rows_by_rank(tables):
    chance, found = random.Random(runs.SEED + 2), 0
    for _ in range(ROUNDS):
        vector, function = chance.choice(["tsv", "tsv", VECTOR]), chance.choice(["ts_rank", "ts_rank_cd"])
        rank = f"{function}({vector}, q{chance.choice(['', '', ', 32', ', 1', ', 4'])})"
        # Without the id as a second key, only the ranks are determined.
        columns, order = chance.choice([(rank, "1 DESC"), (f"{rank}, id", "1 DESC, 2 DESC"), (f"{rank}, id", "1, 2")])
        where = f"{vector} @@ q {chance.choice(['', 'AND tenant = 7', 'AND id > 900'])}"
        query = f"SELECT {columns} FROM {{}}, to_tsquery('simple', %s) q WHERE {where} ORDER BY {order} LIMIT 7"
        found += agree(tables, query, [tsquery(chance, 2)])
    assert found > ROUNDS / 3


@pytest.mark.parametrize("on", ["tsv @@ word::tsquery", "title LIKE '%%' || word || '%%'", "title %% word"])
def test_values_of_an_outer_row(tables, on):
    query = f"SELECT word, id FROM unnest(%s::text[]) word JOIN {{}} ON {on} ORDER BY 1, 2"
    assert agree(tables, query, [["catalog", "w3x", "absent", None]])


def test_plans_name_the_indexes(tables):
    if "QUIVER_TEST_DSN" in os.environ:
        pytest.skip("the plans are Quiver's")
    for rest, expected in [
        ("WHERE tsv @@ 'cat'", "rows by=[indexed_tsv_idx]"),
        (f"WHERE {VECTOR} @@ 'cat'", "rows by=[indexed_to_tsvector_idx]"),
        ("WHERE title ILIKE '%cat%'", "rows by=[indexed_title"),
        ("WHERE title % 'cat'", "rows by=[indexed_title"),
        ("WHERE doc @@ '$.a == 1'", "rows by=[indexed_doc_idx]"),
        (", to_tsquery('cat') q WHERE tsv @@ q ORDER BY ts_rank(tsv, q) DESC LIMIT 3", "ranked by=indexed_tsv_idx"),
    ]:
        plan = " ".join(line for (line,) in tables.execute(f"EXPLAIN VERBOSE SELECT id FROM indexed {rest}"))
        assert expected in plan, plan
    ranks = "SELECT rank() OVER (ORDER BY ts_rank(tsv, q) DESC) FROM indexed, to_tsquery('cat') q WHERE tsv @@ q"
    assert "ranked by" in str(tables.execute(f"EXPLAIN VERBOSE {ranks} ORDER BY 1 LIMIT 3").fetchall())
