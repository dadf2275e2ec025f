"""ORDER BY with a limit, whatever index serves it, against a sort of everything: with NULLs, ties, updates, deletes, savepoints, own rows, and rows in
memory and on disk."""

import functools
import random
from collections.abc import Callable

import psycopg
import pytest
from harness import runs

ROUNDS = runs.sized(3, 6)
QUERIES = 30
COLUMNS = {"id": False, "a": True, "b": True, "c": False}
SCHEMA = """
CREATE TABLE t (id int PRIMARY KEY, a int, b text, c float8 NOT NULL);
CREATE INDEX ON t (a, b DESC);
CREATE INDEX ON t (b);
CREATE INDEX ON t (c DESC, a);
CREATE INDEX ON t (a DESC NULLS LAST, id);
"""

Row = dict[str, int | str | float | None]


def new_row(dice: random.Random, number: int) -> Row:
    return {
        "id": number,
        "a": dice.choice([None, *range(12)]),
        "b": dice.choice([None, *(f"a common beginning {end}" for end in "abcdef"), "", "x"]),
        "c": dice.choice([-1.5, 0.0, 0.25, 7.0, dice.random()]),
    }


class Order:
    """A random ORDER BY."""

    def __init__(self, dice: random.Random) -> None:
        self.keys = [
            (column, dice.random() < 0.5, dice.choice([None, True, False]))
            for column in dice.sample(list(COLUMNS), dice.randint(1, 3))
        ]

    def sql(self) -> str:
        nulls = {None: "", True: " NULLS FIRST", False: " NULLS LAST"}
        return ", ".join(f"{column} {'DESC' if down else 'ASC'}{nulls[first]}" for column, down, first in self.keys)

    def of(self, row: Row) -> list[object]:
        return [row[column] for column, *_ in self.keys]

    def compare(self, one: Row, other: Row) -> int:
        for column, down, nulls_first in self.keys:
            x, y = one[column], other[column]
            if x == y:
                continue
            if x is None or y is None:
                first = down if nulls_first is None else nulls_first
                return -1 if (x is None) == first else 1
            return -1 if (x < y) != down else 1
        return 0


def condition(dice: random.Random) -> tuple[str, Callable[[Row], bool]]:
    a, number = dice.randrange(12), dice.randrange(4000)
    b = dice.choice(["a common beginning c", "", "x"])
    return dice.choice(
        [
            ("true", lambda row: True),
            (f"a = {a}", lambda row: row["a"] == a),
            (f"a = {a} AND b = '{b}'", lambda row: row["a"] == a and row["b"] == b),
            (f"a = {a} AND c > 0", lambda row: row["a"] == a and row["c"] > 0),
            (f"id > {number}", lambda row: row["id"] > number),
            (f"b <= '{b}'", lambda row: row["b"] is not None and row["b"] <= b),
            (f"a >= {a} AND id % 7 = 3", lambda row: row["a"] is not None and row["a"] >= a and row["id"] % 7 == 3),
            (f"(c, id) < (0.25, {number})", lambda row: (row["c"], row["id"]) < (0.25, number)),
            (f"a IS NULL OR a < {a}", lambda row: row["a"] is None or row["a"] < a),
        ]
    )


def check(connection: psycopg.Connection, rows: dict[int, Row], dice: random.Random) -> None:
    for _ in range(QUERIES):
        order, (text, passes) = Order(dice), condition(dice)
        limit, offset = dice.choice([1, 5, 40, 900]), dice.choice([0, 0, 3, 60])
        sql = f"SELECT id FROM t WHERE {text} ORDER BY {order.sql()} LIMIT {limit} OFFSET {offset}"
        found = [row[0] for row in connection.execute(sql)]
        expected = sorted(filter(passes, rows.values()), key=functools.cmp_to_key(order.compare))
        expected = expected[offset : offset + limit]
        # Rows with the same keys come in any order.
        assert [order.of(rows[row]) for row in found] == [order.of(row) for row in expected], sql
        assert len(set(found)) == len(found) and all(passes(rows[row]) for row in found), sql
    for column, passes in [
        ("a", lambda row: True),
        ("b", lambda row: row["a"] == 3),
        ("c", lambda row: row["id"] > 50),
    ]:
        text = {"a": "true", "b": "a = 3", "c": "id > 50"}[column]
        values = [row[column] for row in rows.values() if passes(row) and row[column] is not None]
        sql = f"SELECT {{}}({column}) FROM t WHERE {text}"
        assert connection.execute(sql.format("max")).fetchone() == (max(values, default=None),)
        assert connection.execute(sql.format("min")).fetchone() == (min(values, default=None),)
    # The ends of several keys, one by one.
    for column, text, passes in [("c", "", lambda row: True), ("id", "AND c > 0", lambda row: row["c"] > 0)]:
        sql = f"SELECT a, (SELECT max({column}) FROM t WHERE t.a = g.a {text}), (SELECT min({column}) FROM t WHERE t.a = g.a {text}) FROM generate_series(9, 13) g(a)"
        ends = {number: (None, None) for number in range(9, 14)}
        for number in ends:
            values = [row[column] for row in rows.values() if row["a"] == number and passes(row)]
            ends[number] = (max(values, default=None), min(values, default=None))
        assert {row[0]: row[1:] for row in connection.execute(sql)} == ends, sql


def change(connection: psycopg.Connection, rows: dict[int, Row], dice: random.Random) -> None:
    """Some rows more, others changed, others gone."""
    first = max(rows, default=0) + 1
    new = [new_row(dice, number) for number in range(first, first + dice.choice([3, 40, 900]))]
    with connection.cursor().copy("COPY t FROM STDIN") as copy:
        for row in new:
            copy.write_row(tuple(row.values()))
    rows.update({row["id"]: row for row in new})
    for number in dice.sample(sorted(rows), min(len(rows), 30)):
        if dice.random() < 0.5:
            connection.execute("DELETE FROM t WHERE id = %s", [number])
            del rows[number]
        else:
            rows[number] = new_row(dice, number)
            connection.execute("UPDATE t SET a = %(a)s, b = %(b)s, c = %(c)s WHERE id = %(id)s", rows[number])


@pytest.mark.slow
def test_the_first_rows_are_those_of_a_sort(server) -> None:
    dice, rows = random.Random(runs.SEED), dict[int, Row]()
    with psycopg.connect(server.url(), autocommit=True) as connection:
        connection.execute(SCHEMA)
        for number in range(ROUNDS):
            change(connection, rows, dice)
            if number % 3 == 2:
                connection.execute("VACUUM t")
            check(connection, rows, dice)
            with connection.transaction():
                own = dict(rows)
                change(connection, own, dice)
                with connection.transaction(force_rollback=True):
                    undone = dict(own)
                    change(connection, undone, dice)
                    check(connection, undone, dice)
                check(connection, own, dice)
            rows = own
