"""Random JSON paths over random documents, on both servers.

pytest tests/differential/test_json_paths.py --queries=20000 --seed=7
"""

import json
import random
import re

import psycopg
import pytest
from harness import servers

KEYS = ["a", "b", "key", "é"]
SCALARS = ["null", "true", "false", "0", "1", "2", "-3", "1.50", "-0.25", "1e20", '""', '"a"', '"Ab\\nb"', '"1.5"']
TIMES = ["2024-02-29", "2024-02-29 12:30:00", "2024-02-29T12:30:00.5+02", "12:30:00", "12:30:00-03:30", "2023-02-29"]
METHODS = ["type()", "size()", "double()", "ceiling()", "floor()", "abs()", "keyvalue()", "datetime()"]
TEMPLATES = ["YYYY-MM-DD", "HH24:MI:SS", "YY-MM-DD HH12:MI:SS", "IYYY-IW-ID", "HH24:MI:SSTZH:TZM"]
CALLS = [
    "SELECT {0}::jsonb @? {1}, {0}::jsonb @@ {1}",
    "SELECT jsonb_path_query({0}, {1}, {2}, {3})::text",
    "SELECT item::text FROM jsonb_path_query_tz({0}, {1}, {2}, {3}) item",
    "SELECT jsonb_path_query_array({0}, {1}, {2}, {3})::text",
    "SELECT jsonb_path_query_first({0}, {1}, {2}, {3})::text",
    "SELECT jsonb_path_exists({0}, {1}, {2}, {3})",
    "SELECT jsonb_path_match_tz({0}, {1}, {2}, {3})",
]


def document(rng: random.Random, depth: int) -> str:
    kind = rng.random() if depth else 1
    if kind < 0.45:
        return (
            "{" + ", ".join(f'"{key}": {document(rng, depth - 1)}' for key in rng.sample(KEYS, rng.randint(0, 4))) + "}"
        )
    if kind < 0.8:
        return "[" + ", ".join(document(rng, depth - 1) for _ in range(rng.randint(0, 4))) + "]"
    return json.dumps(rng.choice(TIMES)) if rng.random() < 0.2 else rng.choice(SCALARS)


def step(rng: random.Random, depth: int, heads: list[str]) -> str:
    kind = rng.randrange(12 if depth else 9)
    if kind < 3:
        return "." + rng.choice(KEYS)
    if kind < 6:
        return rng.choice([".*", "[*]", "[0]", "[last]", "[1 to last]", "[0, 1.9]"])
    if kind == 6:
        return ".**" + rng.choice(["", "{1}", "{last}", "{1 to 2}"])
    if kind < 9:
        return f'.datetime("{rng.choice(TEMPLATES)}")' if rng.random() < 0.1 else "." + rng.choice(METHODS)
    if kind == 9:
        return f"[{expression(rng, depth - 1, heads)}]"
    return f" ? ({predicate(rng, depth - 1, ['@', '@', '@', '$', '$x'])})"


def expression(rng: random.Random, depth: int, heads: list[str]) -> str:
    kind = rng.randrange(10 if depth else 7)
    if kind == 0:
        return rng.choice([*SCALARS, f'"{rng.choice(TIMES)}".datetime()'])
    if kind < 8:
        head = rng.choice(heads)
    elif kind == 8:
        head = f"({expression(rng, depth - 1, heads)} {rng.choice('+-*/%')} {expression(rng, depth - 1, heads)})"
    else:
        head = f"({rng.choice('+-')}{expression(rng, depth - 1, heads)})"
    return head + "".join(step(rng, depth, heads) for _ in range(rng.randint(0, 3)))


def predicate(rng: random.Random, depth: int, heads: list[str]) -> str:
    kind, left = rng.randrange(10 if depth else 7), expression(rng, depth, heads)
    if kind < 4:
        right = rng.choice(SCALARS) if kind else expression(rng, depth, heads)
        return f"{left} {rng.choice(['==', '!=', '<', '<=', '>', '>='])} {right}"
    if kind == 4:
        return f"exists ({left})"
    if kind == 5:
        return left + " starts with " + rng.choice(['"a"', '""', "$y"])
    if kind == 6:
        return (
            f'{left} like_regex "{rng.choice(["^a", "b.b", "^b$", "."])}" flag "{rng.choice(["", "i", "s", "m", "q"])}"'
        )
    first, second = predicate(rng, depth - 1, heads), predicate(rng, depth - 1, heads)
    return rng.choice([f"({first} && {second})", f"{first} || {second}", f"!({first})", f"({first}) is unknown"])


def statement(rng: random.Random) -> str:
    path = rng.choice(["", "", "strict "]) + rng.choice([expression, expression, predicate])(rng, 2, ["$", "$", "$x"])
    # PostgreSQL 16 can print an operator that a step follows without its parentheses.
    if rng.random() < 0.1 and not re.search(r"\) ?[.\[?]", path):
        return f"SELECT '{path}'::jsonpath::text"
    variables = f'{{"x": {document(rng, 2)}, "y": "A"}}'
    texts = (f"'{text}'" for text in (document(rng, 3), path, variables))
    return rng.choice(CALLS).format(*texts, rng.choice(["true", "false"]))


def answer(connection: psycopg.Connection, text: str) -> list[tuple] | str | None:
    try:
        return connection.execute(text).fetchall()
    except psycopg.DatabaseError as error:
        return error.sqlstate


@pytest.mark.slow
def test_json_paths(request, server):
    rng, count = random.Random(request.config.getoption("--seed")), request.config.getoption("--queries")
    found, with_values = [], 0
    with (
        servers.pgvector(fsync="off") as reference,
        psycopg.connect(reference.url(), autocommit=True) as postgresql,
        psycopg.connect(server.url(), autocommit=True) as quiver,
    ):
        for connection in (postgresql, quiver):
            connection.execute("SET TimeZone = 'Europe/Berlin'")
        for text in (statement(rng) for _ in range(count)):
            theirs, ours = answer(postgresql, text), answer(quiver, text)
            assert theirs != "42601", text
            with_values += isinstance(theirs, list) and any(row[0] not in (None, "[]") for row in theirs)
            if theirs != ours:
                found.append(f"{text}\n    PostgreSQL: {theirs}\n    Quiver:     {ours}")
    assert with_values > count * 0.3
    assert not found, f"{len(found)} of {count} differ\n" + "\n".join(found[:20])
