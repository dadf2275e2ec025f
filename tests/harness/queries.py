"""Makes random small queries: joins of every kind, subqueries wherever they may stand and reading rows any number of levels out,
aggregates, grouping sets, set operations and limits, over tables with NULLs, with duplicates and without rows.

What is made depends on the seed alone, and each query has one right answer: a LIMIT comes with an order of all columns.
"""

import random
from collections.abc import Iterator
from dataclasses import dataclass

from harness.answers import Statement

TABLES = {
    "r": ("a", "b", "c"),
    "s": ("a", "b", "c"),
    "t": ("a", "b"),
    "nothing": ("a", "b"),
}
SETUP = [
    "CREATE TABLE r (a int, b int, c int)",
    "INSERT INTO r VALUES (1, 1, 1), (1, 2, 3), (2, 2, NULL), (3, NULL, 0), (NULL, 4, 2), (4, 1, 1), (1, 1, 1)",
    "CREATE TABLE s (a int, b int, c int)",
    "INSERT INTO s VALUES (1, 1, 2), (2, 3, 1), (2, 2, 4), (NULL, NULL, 1), (5, 0, NULL)",
    "CREATE TABLE t (a int, b int)",
    "INSERT INTO t VALUES (1, 3), (2, NULL), (4, 4)",
    "CREATE TABLE nothing (a int, b int)",
    "CREATE TABLE notes (id int, kind text, value text)",
    "INSERT INTO notes VALUES (1, 'num', '5'), (2, 'txt', 'five'), (3, 'num', '0'), (4, 'date', '2024-02-29'), (5, NULL, ''), (6, 'num', '12'), (7, 'txt', NULL)",
]
CLEAN = [f"DROP TABLE {it}" for it in (*TABLES, "notes")]


@dataclass(frozen=True)
class Scope:
    """The columns that an expression may read: those of its own query, and those further out."""

    own: tuple[str, ...] = ()
    outer: tuple[str, ...] = ()

    def inside(self) -> "Scope":
        return Scope((), self.own + self.outer)

    def of(self, columns) -> "Scope":
        return Scope(tuple(columns), self.outer)


class Maker:
    def __init__(self, seed: int):
        self.random = random.Random(seed)
        self.aliases = 0

    def chance(self, share: float) -> bool:
        return self.random.random() < share

    def pick(self, *options):
        return self.random.choice(options)

    def alias(self) -> str:
        self.aliases += 1
        return f"x{self.aliases}"

    # Expressions; `depth` is how many queries may still lie within each other.

    def column(self, scope: Scope) -> str:
        if scope.outer and (not scope.own or self.chance(0.3)):
            return self.random.choice(scope.outer)
        return self.random.choice(scope.own) if scope.own else str(self.random.randrange(5))

    def value(self, scope: Scope, depth: int) -> str:
        kind = self.random.random()
        if kind < 0.55:
            return self.column(scope)
        if kind < 0.7:
            return self.pick("0", "1", "2", "3", "NULL::int")
        if kind < 0.78:
            return f"{self.column(scope)} {self.pick('+', '-', '*')} {self.column(scope)}"
        if kind < 0.84:
            return f"coalesce({self.column(scope)}, {self.value(scope, depth)})"
        if kind < 0.9:
            return f"CASE WHEN {self.condition(scope, depth)} THEN {self.value(scope, depth)} ELSE {self.column(scope)} END"
        return self.scalar(scope, depth) if depth else self.column(scope)

    def scalar(self, scope: Scope, depth: int) -> str:
        inside, kind = scope.inside(), self.random.random()
        if kind < 0.65:
            return f"({self.aggregate(inside, depth - 1)})"
        if kind < 0.9:
            return f"({self.select(inside, depth - 1, 1)} ORDER BY 1{self.pick('', ' DESC', ' NULLS FIRST')} LIMIT 1)"
        return f"(SELECT {self.value(inside, 0)} WHERE {self.condition(inside, depth - 1)})"

    def condition(self, scope: Scope, depth: int) -> str:
        kind = self.random.random()
        if kind < 0.45 or (not depth and kind >= 0.72):
            return f"{self.column(scope)} {self.pick('=', '=', '=', '<', '>', '<>', '<=')} {self.value(scope, 0)}"
        if kind < 0.52:
            return f"{self.column(scope)} IS {self.pick('', 'NOT ')}NULL"
        if kind < 0.56:
            return f"{self.column(scope)} IS {self.pick('', 'NOT ')}DISTINCT FROM {self.column(scope)}"
        if kind < 0.68:
            return f"({self.condition(scope, depth)} {self.pick('AND', 'OR')} {self.condition(scope, depth)})"
        if kind < 0.72:
            return f"NOT ({self.condition(scope, depth)})"
        if kind < 0.84:
            return f"{self.pick('', 'NOT ')}EXISTS ({self.query(scope.inside(), depth - 1, self.pick(1, 2))})"
        if kind < 0.93:
            return f"{self.column(scope)} {self.pick('', 'NOT ')}IN ({self.query(scope.inside(), depth - 1, 1)})"
        if kind < 0.96:
            return f"{self.column(scope)} {self.pick('=', '<', '>=')} {self.pick('ANY', 'ALL')} ({self.query(scope.inside(), depth - 1, 1)})"
        return f"{self.column(scope)} {self.pick('=', '<', '>')} {self.scalar(scope, depth)}"

    # Relations.

    def relation(self, scope: Scope, depth: int, lateral: bool = False) -> tuple[str, list[str]]:
        alias = self.alias()
        if depth and self.chance(0.25):
            width = self.pick(1, 2)
            inside = Scope((), scope.own + scope.outer) if lateral else Scope((), scope.outer)
            names = ["p", "q"][:width]
            text = f"({self.query(inside, depth - 1, width)}) {alias}({', '.join(names)})"
            return ("LATERAL " if lateral else "") + text, [f"{alias}.{it}" for it in names]
        table = self.random.choice(["r", "r", "s", "s", "t", "nothing"])
        return f"{table} {alias}", [f"{alias}.{it}" for it in TABLES[table]]

    def source(self, scope: Scope, depth: int) -> tuple[str, list[str]]:
        text, columns = self.relation(scope, depth)
        for _ in range(self.random.choice([0, 0, 0, 1, 1, 2])):
            kind = self.pick("JOIN", "JOIN", "LEFT JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN", "CROSS JOIN", ",")
            lateral = kind in ("JOIN", "LEFT JOIN", "CROSS JOIN") and self.chance(0.3)
            right, more = self.relation(scope.of(columns), depth, lateral)
            if kind in ("CROSS JOIN", ","):
                # The comma binds weaker than JOIN, which does not see what is before it.
                text, columns = f"{text} CROSS JOIN {right}", columns + more
                continue
            on = f"{self.random.choice(columns)} = {self.random.choice(more)}"
            if kind != "FULL JOIN" and self.chance(0.5):
                both = scope.of(columns + more)
                on = f"{on} {self.pick('AND', 'AND', 'OR')} {self.condition(both, depth if self.chance(0.3) else 0)}"
            text, columns = f"{text} {kind} {right} ON {on}", columns + more
        return text, columns

    # Queries of so many columns of integers.

    def query(self, scope: Scope, depth: int, width: int) -> str:
        kind = self.random.random()
        if kind < 0.72:
            return self.select(scope, depth, width)
        if kind < 0.8:
            order = ", ".join(str(it + 1) for it in range(width))
            offset = self.pick("", "", " OFFSET 1")
            return f"{self.select(scope, depth, width)} ORDER BY {order} LIMIT {self.pick(0, 1, 2, 3)}{offset}"
        if kind < 0.9:
            return self.grouped(scope, depth, width)
        operation = self.pick("UNION", "UNION ALL", "UNION ALL", "INTERSECT", "EXCEPT")
        return f"{self.select(scope, depth, width)} {operation} {self.select(scope, depth, width)}"

    def select(self, scope: Scope, depth: int, width: int) -> str:
        source, columns = self.source(scope, depth)
        here = scope.of(columns)
        items = ", ".join(f"{self.value(here, depth)} AS o{it}" for it in range(width))
        where = f" WHERE {self.condition(here, depth)}" if self.chance(0.75) else ""
        return f"SELECT {'DISTINCT ' if self.chance(0.12) else ''}{items} FROM {source}{where}"

    def call(self, columns: list[str], scope: Scope) -> str:
        own = self.random.choice(columns)
        if self.chance(0.25):
            return self.pick("count(*)::int", f"count({own})::int", f"count(DISTINCT {own})::int")
        more = f" + {self.random.choice(scope.outer)}" if scope.outer and self.chance(0.15) else ""
        filtered = f" FILTER (WHERE {self.condition(scope.of(columns), 0)})" if self.chance(0.15) else ""
        return f"{self.pick('sum', 'min', 'max')}({own}{more}){filtered}::int"

    def aggregate(self, scope: Scope, depth: int) -> str:
        source, columns = self.source(scope, depth)
        where = f" WHERE {self.condition(scope.of(columns), depth)}" if self.chance(0.8) else ""
        call = self.call(columns, scope)
        call = self.pick(call, call, f"coalesce({call}, 7)", f"{call} + 1")
        having = f" HAVING {self.call(columns, scope)} {self.pick('>', '=', '<')} {self.pick(0, 1, 2)}" if self.chance(0.15) else ""
        return f"SELECT {call} FROM {source}{where}{having}"

    def grouped(self, scope: Scope, depth: int, width: int) -> str:
        source, columns = self.source(scope, depth)
        where = f" WHERE {self.condition(scope.of(columns), depth)}" if self.chance(0.6) else ""
        keys = self.random.sample(columns, min(len(columns), self.pick(1, 1, 2)))
        list_ = ", ".join(keys)
        groups = list_
        if self.chance(0.3):
            groups = self.pick(f"ROLLUP ({list_})", f"CUBE ({list_})", f"GROUPING SETS (({list_}), ())", f"GROUPING SETS (({keys[0]}), ({list_}))")
        items = [self.random.choice([*keys, self.call(columns, scope)]) for _ in range(width)]
        items = ", ".join(f"{item} AS o{it}" for it, item in enumerate(items))
        having = f" HAVING {self.call(columns, scope)} {self.pick('>', '=')} {self.pick(0, 1, 2)}" if self.chance(0.2) else ""
        return f"SELECT {items} FROM {source}{where} GROUP BY {groups}{having}"

    def guarded(self) -> str:
        """Conditions that fail on some rows, behind others that leave these out."""
        guard = self.pick("kind = 'num'", "kind LIKE 'n%'", "value ~ '^[0-9]+$'", "length(value) < 3 AND kind <> 'txt'")
        fails = self.pick("value::int > 1", "10 / value::int > 1", "value::int IN (0, 5)", "(value::int > 3 OR id > 100)")
        either = self.pick(
            f"{guard} AND {fails}",
            f"{guard} AND id < 9 AND {fails}",
            f"CASE WHEN {guard} THEN {fails} ELSE {self.pick('false', 'true', 'NULL')} END",
            f"NOT ({guard}) OR {fails}",
            f"coalesce(NOT ({guard}), true) OR {fails}",
        )
        return self.pick(
            f"SELECT id FROM notes WHERE {either}",
            f"SELECT id, {either} AS o FROM notes",
            f"SELECT n.id, t.a FROM t LEFT JOIN notes n ON n.id = t.a AND ({either})",
            f"SELECT count(*) FILTER (WHERE {either}) AS o FROM notes",
            f"SELECT sum(value::int) FILTER (WHERE {guard}) AS o FROM notes",
            f"SELECT id FROM (SELECT id, kind, value, value || '0' AS more FROM notes) n WHERE {guard} AND more::int > 20",
        )


def queries(seed: int, count: int) -> Iterator[Statement]:
    for number in range(count):
        maker = Maker(seed * 1_000_000 + number)
        if number % 12 == 0:
            yield Statement(maker.guarded(), "guards", ordered=False)
            continue
        width = maker.pick(1, 2, 3)
        text = maker.query(Scope(), 2 if number % 3 else 1, width)
        if maker.chance(0.2) and " LIMIT " not in text and not text.count(") UNION"):
            scope = Scope(tuple(f"o{it}" for it in range(width)))
            text = f"SELECT * FROM ({text}) q ORDER BY coalesce({maker.value(scope, 1)}, 0), {', '.join(scope.own)}"
            yield Statement(text, "queries", ordered=True)
            continue
        yield Statement(text, "queries", ordered=False)
