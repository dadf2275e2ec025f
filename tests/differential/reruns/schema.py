"""The tables, their data and indexes, and the DDL that runs between statements.

Indexes that enforce nothing exist on Quiver only. PostgreSQL has a fixed set that keeps it fast, and no vector index,
so its searches are exact.
"""

import random
from dataclasses import dataclass

from . import values
from .syntax import Command
from .values import Domain


@dataclass(frozen=True)
class Field:
    """A column of a table.

    One in `null_every` values is NULL. `formula` computes a key column from the row number `i`.
    """

    name: str
    declaration: str
    domain: Domain
    null_every: int = 9
    formula: str = ""


@dataclass(frozen=True)
class Table:
    """A table. `key` is its primary key. `indexes` are those that a round chooses from; btree indexes have no USING."""

    name: str
    rows: int
    key: tuple[str, ...]
    fields: tuple[Field, ...]
    indexes: tuple[str, ...]

    @property
    def names(self) -> str:
        return ", ".join(it.name for it in self.fields)


ID = Field("id", "int", values.ID, formula="i")
K = Field("k", "int", values.OWNER, 25)
G = Field("g", "smallint", values.GROUP)
N = Field("n", "int DEFAULT 7", values.NUMBER)
S = Field("s", "text", values.TEXT)
B = Field("b", "bool", values.BOOL)
D = Field("d", "date", values.DATE)
TAGS = Field("tags", "text[]", values.TAGS)

ITEMS = Table(
    "items",
    3000,
    ("id",),
    (
        ID,
        K,
        G,
        N,
        S,
        B,
        D,
        TAGS,
        Field("u", "int UNIQUE", values.ID, formula="CASE WHEN i % 3 > 0 THEN i + 1 - i % 2 * 2 END"),
        Field("big", "bigint", values.BIG),
        Field("price", "numeric(10,2)", values.PRICE),
        Field("f", "float8", values.FLOAT),
        Field("at", "timestamptz", values.TIME, 30),
        Field("took", "interval", values.INTERVAL),
        Field("nums", "int[]", values.NUMBERS),
        Field("doc", "jsonb", values.DOCUMENT),
    ),
    (
        *("(k)", "(k, at DESC)", "(k DESC, n NULLS FIRST, id)", "(g, n DESC)", "(g, s, d DESC NULLS LAST)", "(n)"),
        *("(at)", "(at DESC, id DESC)", "(s)", "(s DESC, k)", "(d, g)", "(price)", "(f DESC)", "(big, n)", "(b, at)"),
        *("(took)", "(lower(s))", "((n + g))", "((k % 10), id)", "(coalesce(n, 0))", "(n) WHERE b", "(k) WHERE n > 10"),
        *("(at) WHERE g IN (1, 2, 3)", "(s) WHERE k IS NOT NULL", "(d) WHERE n IS NULL", "(k) INCLUDE (n)"),
        *("USING hash (k)", "USING hash (s)", "USING hash (price)", "USING hash (f)", "USING gin (tags)"),
        *("USING gin (nums)", "USING gin (doc)", "USING gin (doc jsonb_path_ops)", "USING gin (tags) WHERE b"),
    ),
)
OWNERS = Table(
    "owners",
    200,
    ("id",),
    (
        Field("id", "int", values.OWNER, formula="i"),
        Field("k", "int", values.OWNER, formula="nullif(i / 3, 0)"),
        Field("g", "smallint NOT NULL DEFAULT 0", values.GROUP, 0),
        Field("n", "int CHECK (n <> 13)", values.NUMBER, formula="nullif(i * 7 % 40 - 10, 13)"),
        Field("s", "varchar(20)", values.TEXT),
        B,
        D,
    ),
    ("(k)", "(g, n)", "(s)", "(d DESC)", "(n) WHERE b", "USING hash (k)"),
)
LINKS = Table(
    "links",
    2000,
    ("id", "g"),
    (
        Field("id", "bigint", values.ID, formula="i / 3 * 4 + 1"),
        Field("g", "smallint", values.GROUP, formula="i % 3"),
        K,
        N,
        S,
    ),
    ("(k)", "(k, n DESC)", "(g DESC, id)", "(n, s)", "(lower(s))", "(k) WHERE n > 10", "USING hash (id)"),
)
# The table has fewer rows than `hnsw.ef_search`, so that a search of the graph is exhaustive.
DOCS = Table(
    "docs",
    600,
    ("id",),
    (Field("id", "int", values.ID, formula="i * 5"), K, G, N, B, TAGS, Field("v", "vector(3)", values.VECTOR, 20)),
    (
        *("USING hnsw (v vector_l2_ops)", "USING hnsw (v vector_l1_ops)", "USING hnsw (v vector_l2_ops) WHERE b"),
        *("USING ivfflat (v vector_l2_ops) WITH (lists = 5)", "USING ivfflat (v vector_ip_ops) WITH (lists = 3)"),
        *("(k)", "(g, n)", "USING gin (tags)"),
    ),
)
# The table has no key, and some of its rows are equal.
NOTES = Table("notes", 40, (), (Field("k", "int", values.OWNER, formula="nullif(i / 2 * 9, 18)"), G, N, S), ("(k)",))
TABLES = {it.name: it for it in (ITEMS, OWNERS, LINKS, DOCS, NOTES)}
VIEW = Table("listing", 2000, ("id",), (ID, K, G, N, S, D), ())
VIEW_DEFINITIONS = (
    "SELECT id, k, g, n, s, d FROM items WHERE b",
    "SELECT id, k, g, coalesce(n, 0) AS n, s, d FROM items WHERE g NOT IN (1, 2)",
    "SELECT i.id, i.k, o.g, i.n, i.s, o.d FROM items i LEFT JOIN owners o ON o.id = i.k",
    "SELECT i.id, o.id AS k, i.g, 5 AS n, i.s, i.d FROM items i JOIN owners o ON o.id = i.k AND o.b",
    "SELECT id, k, g, n, s, d FROM items WHERE n > 5 UNION ALL SELECT id, k, g, -n, s, d FROM items WHERE n < 0",
)
# Conditions and expressions of indexes, which queries repeat so that these indexes apply. `@` is the table's alias.
INDEX_CONDITIONS = ("@.b", "@.n > 10", "@.n >= 10", "@.n > 12", "@.g IN (1, 2, 3)", "@.g IN (1, 3)", "@.n IS NULL")
INDEX_EXPRESSIONS = (
    ("lower(@.s)", values.TEXT),
    ("(@.n + @.g)", values.NUMBER),
    ("(@.k % 10)", values.GROUP),
    ("coalesce(@.n, 0)", values.NUMBER),
)
REFERENCE_INDEXES = ("items (k)", "items (at)", "items (n)", "items (s)", "links (k)", "docs (k)", "owners (k)")
PRIME = 100_003


class Schema:
    """The schema of one round. `items_rows` is the size of the largest table."""

    def __init__(self, source: random.Random, items_rows: int):
        self.random = source
        self.items_rows = items_rows
        self.indexes = {
            table.name: [it for it in table.indexes if source.random() < (0.3 if table is ITEMS else 0.45)]
            for table in TABLES.values()
        }

    def setup(self) -> list[Command]:
        """Returns the commands that leave rows in two segments and in memory, with deleted rows in each."""
        commands = []
        for table in TABLES.values():
            rows = self.items_rows if table is ITEMS else table.rows
            indexes = [self.create_index(table, it) for it in self.indexes[table.name]]
            early = self.random.randint(0, len(indexes))
            commands += [*self.create_table(table), *indexes[:early]]
            # The parts either interleave or cover separate ranges of the key, which statistics can then exclude.
            part = self.random.choice(("i % 5", f"i * 5 / {rows + 1}"))
            flushes = self.random.choice(((1, 1, 0), (1, 1, 0), (0, 1, 0), (0, 0, 0), (1, 0, 1)))
            for condition, is_flushed in zip(("< 3", "= 3", "= 4"), flushes, strict=True):
                commands.append(self.load(table, rows, f"{part} {condition}"))
                commands += [Command(f"VACUUM {table.name}", "quiver")] * is_flushed
            commands += indexes[early:]
            if table.key:
                commands.append(Command(f"DELETE FROM {table.name} WHERE id % 17 = {self.random.randrange(17)}"))
        commands.append(self.replace_view())
        commands += [Command(f"CREATE INDEX ON {it}", "reference") for it in REFERENCE_INDEXES]
        return [*commands, Command(f"ANALYZE {', '.join(TABLES)}", "reference")]

    def create_table(self, table: Table) -> list[Command]:
        columns = [f"{it.name} {it.declaration}" for it in table.fields] + ["rev int"]
        key = [f"PRIMARY KEY ({', '.join(table.key)})"] if table.key else []
        text = f"CREATE TABLE {table.name} ({', '.join(columns + key)})"
        shards = " WITH (shards = 3)" if table.key and self.random.random() < 0.25 else ""
        return [Command(text, "reference"), Command(text + shards, "quiver")]

    def load(self, table: Table, rows: int, condition: str) -> Command:
        def scattered(count: int) -> str:
            # Pairs of rows are equal in a table without a key.
            row = "i" if table.key else "(i / 2)"
            square, linear = self.random.randrange(1, PRIME), self.random.randrange(PRIME)
            return f"(({row}::bigint * {row} * {square} + {linear}) % {PRIME} % {count})::int"

        def value(field: Field) -> str:
            if field.formula:
                return field.formula
            formula = field.domain.formula.replace("#", scattered(len(field.domain.values)))
            return f"CASE WHEN {scattered(field.null_every)} > 0 THEN {formula} END" if field.null_every else formula

        outputs = ", ".join(map(value, table.fields))
        source = f"generate_series(1, {rows}) i WHERE {condition}"
        return Command(f"INSERT INTO {table.name} ({table.names}) SELECT {outputs} FROM {source}")

    def create_index(self, table: Table, index: str) -> Command:
        name = f"{table.name}_{table.indexes.index(index)}"
        return Command(f"CREATE INDEX IF NOT EXISTS {name} ON {table.name} {index}", "quiver")

    def replace_view(self) -> Command:
        return Command(f"CREATE OR REPLACE VIEW {VIEW.name} AS {self.random.choice(VIEW_DEFINITIONS)}")

    def change(self, in_transaction: bool) -> list[Command]:
        """Returns DDL or maintenance after which every statement is still valid and has the same result type."""
        table = self.random.choice((ITEMS, ITEMS, *TABLES.values()))
        index = self.random.choice(table.indexes)
        match self.random.randrange(8 if in_transaction else 12):
            case 0 | 1:
                return [self.create_index(table, index)]
            case 2:
                return [Command(f"DROP INDEX IF EXISTS {table.name}_{table.indexes.index(index)}", "quiver")]
            case 3:
                return [self.replace_view()]
            case 4:
                action = self.random.choice(
                    ("ADD COLUMN IF NOT EXISTS extra int DEFAULT 3", "DROP COLUMN IF EXISTS extra")
                )
                return [Command(f"ALTER TABLE {table.name} {action}")]
            case 5:
                return [Command(f"ALTER TABLE {table.name} ALTER n SET DEFAULT {self.random.randrange(10)}")]
            case 6:
                return [Command("TRUNCATE notes"), self.load(NOTES, self.random.choice((0, 1, 40, 40)), "true")]
            case 7 if self.random.random() < 0.5:
                return [
                    Command("ALTER TABLE owners ALTER g DROP NOT NULL"),
                    Command("UPDATE owners SET g = NULL WHERE g = 2"),
                ]
            case 7:
                return [
                    Command("UPDATE owners SET g = 2 WHERE g IS NULL"),
                    Command("ALTER TABLE owners ALTER g SET NOT NULL"),
                ]
            case 8:
                return [
                    Command(f"{self.random.choice(('VACUUM FULL', 'REINDEX TABLE', 'ANALYZE'))} {table.name}", "quiver")
                ]
            case _:
                return [Command(f"VACUUM {table.name}", "quiver")]
