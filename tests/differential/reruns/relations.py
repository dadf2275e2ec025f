"""Random FROM clauses and subqueries.

Each relation carries an estimate of its rows. Joins are by keys, and subqueries that run for each row get few outer
rows, so no statement is quadratic.
"""

import random
import re
from abc import abstractmethod
from dataclasses import dataclass, field, replace

from . import schema, values
from .expressions import COMPARISONS, SCALARS, Column, Expressions, Scope
from .schema import Schema, Table
from .syntax import QUERY, Node, Parameter, Part, joined, optional, sql

# The most rows for which a correlated subquery runs.
FEW = 40
# A budget that allows reading any table whole.
ALL = 4000
BTREE_KEY = re.compile(r"(\w+)((?: DESC)?(?: NULLS \w+)?)")
REVERSED = {"": " DESC", " DESC": "", " NULLS FIRST": " DESC NULLS LAST", " DESC NULLS LAST": " NULLS FIRST"}

SortKey = tuple[Column, str]


@dataclass
class Relation:
    """A FROM clause with the conditions that belong in its WHERE clause.

    Rows that agree in `identity` agree in all columns. `orders` are the keys of btree indexes.
    """

    text: Part
    columns: list[Column]
    identity: list[Part]
    rows: float
    orders: list[list[SortKey]] = field(default_factory=list)
    conditions: list[Part] = field(default_factory=list)

    def where(self) -> Part:
        return sql(" WHERE {}", joined(self.conditions, " AND ")) if self.conditions else ""

    def join_keys(self) -> list[Column]:
        return [it for it in self.columns if it.matches]


@dataclass
class Query:
    """A query whose output columns are called c0, c1 and so on."""

    text: Node
    outputs: list[Column]
    rows: float
    sorted_by: tuple[int, ...] = ()


@dataclass(frozen=True)
class Context:
    """Where a query stands: the columns of the queries around it, the nesting left, and how many rows it may read."""

    outer: tuple[Column, ...] = ()
    depth: int = 2
    budget: float = ALL

    def inner(self, budget: float | None = None) -> "Context":
        return Context(self.outer, self.depth - 1, self.budget if budget is None else budget)


class Relations(Expressions):
    """The grammar of FROM clauses and subqueries."""

    def __init__(self, source: random.Random, tables: Schema):
        super().__init__(source)
        self.schema = tables
        self.aliases = 0
        # The WITH queries that are visible, by name.
        self.named: dict[str, Query] = {}

    @abstractmethod
    def query(self, context: Context) -> Query: ...

    def alias(self) -> str:
        self.aliases += 1
        return f"t{self.aliases}"

    def any_table(self) -> Table:
        return self.pick(
            *[schema.ITEMS] * 5, *[schema.OWNERS, schema.LINKS] * 2, schema.DOCS, schema.NOTES, schema.VIEW
        )

    def table(self, table: Table, alias: str = "") -> Relation:
        alias = alias or self.alias()
        columns = {}
        for it in table.fields:
            is_key = it.domain in (values.ID, values.OWNER)
            matches = max(1, table.rows / len(it.domain.values)) if is_key else 0
            columns[it.name] = Column(f"{alias}.{it.name}", it.domain, matches)
        definitions = [f"({', '.join(table.key)})"] * bool(table.key) + self.schema.indexes.get(table.name, [])
        orders = []
        for definition in definitions:
            keys = [BTREE_KEY.fullmatch(it) for it in definition[1:].split(")")[0].split(", ")]
            order = [(columns[it[1]], it[2]) for it in keys if it and it[1] in columns]
            if len(order) == len(keys) and all(column.type in SCALARS for column, _ in order):
                orders.append(order)
        identity = [columns[it].text for it in table.key or columns]
        relation = Relation(f"{table.name} {alias}", list(columns.values()), identity, table.rows, orders)
        if table is schema.ITEMS and self.chance(0.2):
            text, domain = self.pick(*schema.INDEX_EXPRESSIONS)
            expression = Column(text.replace("@", alias), domain)
            relation.columns += [expression] * 4
            relation.orders.append([(expression, "")])
        if table in (schema.ITEMS, schema.DOCS, schema.OWNERS) and self.chance(0.12):
            relation.conditions.append(sql(self.pick(*schema.INDEX_CONDITIONS).replace("@", alias), kind="bool"))
        return relation

    def narrow(self, relation: Relation, context: Context) -> None:
        """Adds a condition on a key that leaves few rows. In a subquery it refers to the outer row if it can."""
        keys = relation.join_keys()
        if not keys:
            return
        key = self.pick(*keys)
        partners = [it for it in context.outer if it.matches and it.domain is key.domain]
        width = 2 if key.matches > 4 else 20

        def value(low: int = -2, high: int = 2) -> Parameter:
            return Parameter(key.domain, self.pick("int", "int", "bigint"), self.chance(0.1), 0.03, span=(low, high))

        count = 3.0
        if partners and self.chance(0.9):
            partner = self.pick(*partners).text
            if self.chance(0.8):
                condition, count = sql("{} = {}", *self.pick((key.text, partner), (partner, key.text))), 1
            else:
                patterns = ("{} BETWEEN {} - 1 AND {} + 1", "{} IN ({}, {} + 1)")
                condition = sql(self.pick(*patterns), key.text, partner, partner)
        else:
            # Single values of a sparse key find too little, so ranges are more frequent there.
            match self.random.randrange(8 if key.matches > 2 else 13):
                case 0 | 1:
                    condition, count = sql("{} = {}", key.text, value()), 1
                case 2:
                    condition = sql("{} IN ({})", key.text, joined(value() for _ in range(self.pick(2, 2, 3, 5))))
                case 3:
                    condition = sql("{} = ANY ({})", key.text, Parameter(key.domain, "int[]", extremes=0.05))
                case 4:
                    other = self.pick(*keys)
                    second = Parameter(other.domain, "int", False)
                    condition = sql("({} = {} OR {} = {})", key.text, value(), other.text, second)
                    count = 1 + other.matches / key.matches
                case 5:
                    pattern = f"{{}} {self.pick('>', '>=')} {{}} AND {{}} {self.pick('<', '<=')} {{}}"
                    condition, count = sql(pattern, key.text, value(-width, 0), key.text, value(0, width)), width
                case _:
                    condition = sql("{} BETWEEN {} AND {}", key.text, value(-width, 0), value(0, width))
                    count = width
        # The condition has no kind, because shrinking it away would make the statement quadratic.
        relation.conditions.append(condition)
        relation.rows = min(relation.rows, count * key.matches)

    def derived(self, query: Query, text: Part | None = None) -> Relation:
        alias = self.alias()
        columns = [replace(it, text=f"{alias}.c{place}") for place, it in enumerate(query.outputs)]
        source = sql("{} " + alias, text or sql("({})", query.text))
        return Relation(source, columns, [it.text for it in columns], query.rows)

    def select(self, outputs: list[Column], relation: Relation, rest: Part = "", prefix: Part = "") -> Node:
        items = joined(sql(f"{{}} AS c{place}", it.text) for place, it in enumerate(outputs))
        return sql("SELECT {}{} FROM {}{}{}", prefix, items, relation.text, relation.where(), rest, kind=QUERY)

    def enclosed(self, relation: Relation) -> Relation:
        """Moves the relation's conditions into a subquery, so that an outer join applies after them."""
        if not relation.conditions:
            return relation
        scalars = [it for it in relation.columns if it.type in SCALARS and not it.matches]
        outputs = relation.join_keys()[:3] + (self.some(scalars, 3) if scalars else [])
        if self.chance(0.3):
            outputs.append(Column(self.typed(values.NUMBER), values.NUMBER))
        return self.derived(Query(self.select(outputs, relation), outputs, relation.rows))

    def source(self, context: Context) -> Relation:
        """Returns one item of a FROM clause that stays within the budget."""
        if self.named and self.chance(0.6):
            name = self.pick(*self.named)
            return self.derived(self.named[name], name)
        if context.depth > 0 and self.chance(0.15):
            return self.derived(self.query(context.inner()))
        if self.chance(0.04):
            return self.listed_rows()
        relation = self.table(self.any_table())
        if relation.rows > context.budget or context.outer or self.chance(0.3):
            self.narrow(relation, context)
        return relation

    def listed_rows(self) -> Relation:
        alias, domain = self.alias(), self.pick(values.ID, values.OWNER)
        columns = [Column(f"{alias}.c0", domain, 1), Column(f"{alias}.c1", values.NUMBER)]
        if self.chance(0.5):
            rows = joined(
                sql("({}, {})", self.typed(domain), self.typed(values.NUMBER)) for _ in range(self.pick(1, 2, 4))
            )
            text = sql(f"(VALUES {{}}) {alias} (c0, c1)", rows)
        else:
            text = sql(f"unnest({{}}) WITH ORDINALITY {alias} (c0, c1)", self.value(Parameter(domain, "int[]")))
        return Relation(text, columns, [it.text for it in columns], 4)

    def relation(self, context: Context) -> Relation:
        """Returns a FROM clause with its joins and conditions."""
        joins = self.pick(0, 0, 0, 0, 1, 1, 1, 2) if context.depth > 0 else self.pick(0, 0, 0, 0, 0, 1)
        relation = self.source(replace(context, budget=FEW) if joins and self.chance(0.7) else context)
        for _ in range(joins):
            relation = self.join(relation, context)
        for _ in range(self.pick(0, 0, 1, 1, 1, 1, 2)):
            condition = self.condition(self.scope(relation, context), self.pick(0, 1, 1, 2))
            # Most conditions are selective, and would leave nothing of few rows.
            if relation.rows <= FEW and self.chance(0.3):
                condition = sql(self.pick("(NOT {})", "({} IS NOT TRUE)"), condition, kind="bool")
            relation.conditions.append(condition)
        if relation.rows > FEW and context.depth > 0 and not context.outer and self.chance(0.15):
            relation.conditions.append(self.semi_join(relation))
        return relation

    def scope(self, relation: Relation, context: Context) -> Scope:
        is_cheap = relation.rows <= (FEW / 2 if context.outer else FEW)
        return Scope(tuple(relation.columns), context.outer, max(context.depth, 0) if is_cheap else 0)

    def join(self, left: Relation, context: Context) -> Relation:
        if left.rows <= FEW and context.depth > 0 and self.chance(0.3):
            return self.lateral_join(left, context)
        if self.chance(0.15):
            return self.join_with_one_row(left, context)
        kind = self.pick("JOIN", "JOIN", "JOIN", "LEFT JOIN", "LEFT JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN")
        keeps_right = kind in ("RIGHT JOIN", "FULL JOIN")
        right = self.source(Context((), context.depth - 1, FEW if keeps_right else ALL))
        pairs = [(a, b) for a in left.join_keys() for b in right.join_keys() if a.domain is b.domain]
        pairs = [(a, b) for a, b in pairs if left.rows * b.matches <= max(context.budget, left.rows, 300)]
        if not pairs:
            return left
        a, b = self.pick(*pairs)
        patterns = ["{} = {}"] * 8 + ["{} + 1 = {}", "{} = {}::bigint"]
        if left.rows * right.rows < 5000 and kind != "FULL JOIN":
            patterns += ["{} IS NOT DISTINCT FROM {}", "{} - {} BETWEEN 0 AND 1"]
        pattern = self.pick(*patterns)
        if keeps_right and left.conditions and self.chance(0.8) or keeps_right and right.conditions:
            # The enclosed relation has other names, so the keys are looked up by their positions.
            position = left.join_keys().index(a), right.join_keys().index(b)
            if max(position) > 2:
                return left
            left, right = self.enclosed(left), self.enclosed(right)
            a, b = left.join_keys()[position[0]], right.join_keys()[position[1]]
        on = [sql(pattern, a.text, b.text), *right.conditions]
        both = Scope(tuple(left.columns + right.columns), () if kind == "FULL JOIN" else context.outer)
        if self.chance(0.12) and (mine := self.column(Scope(tuple(right.columns)), "int", "text", "date")):
            on.append(
                sql("{} = {}", mine.node(), self.peer(Scope(tuple(left.columns)), mine) or mine.text, kind="bool")
            )
        if self.chance(0.35):
            on.append(self.condition(both, 1))
        rows = left.rows * b.matches + (right.rows if keeps_right else 0)
        return self.combined(left, right, optional(f" {kind} {{}} ON {{}}", right.text, joined(on, " AND ")), rows)

    def combined(self, left: Relation, right: Relation, join: Node, rows: float) -> Relation:
        def repeated(side: Relation) -> list[Column]:
            return [replace(it, matches=it.matches * max(1, rows / max(side.rows, 1))) for it in side.columns]

        columns, identity = repeated(left) + repeated(right), left.identity + right.identity
        return Relation(sql("{}{}", left.text, join), columns, identity, rows, left.orders, left.conditions)

    def join_with_one_row(self, left: Relation, context: Context) -> Relation:
        if self.chance(0.3) and (column := self.column(Scope(tuple(left.columns)), "int")):
            return self.join_with_extreme(left, column)
        if self.chance(0.3):
            outputs = [Column(self.typed(values.NUMBER), values.NUMBER)]
            right = self.derived(Query(sql("SELECT {} AS c0", outputs[0].text), outputs, 1))
        else:
            inner = self.source(Context((), 0, 300))
            outputs = [self.aggregate(Scope(tuple(inner.columns))) for _ in range(self.pick(1, 2))]
            right = self.derived(Query(self.select(outputs, inner), outputs, 1))
        partner = self.peer(Scope(tuple(left.columns)), right.columns[0])
        if partner and self.chance(0.7):
            pattern = f" {self.pick('LEFT JOIN', 'LEFT JOIN', 'JOIN')} {{}} ON {{}} {self.pick(*COMPARISONS)} {{}}"
            join = optional(pattern, right.text, partner, right.columns[0].text)
        else:
            join = optional(" CROSS JOIN {}", right.text)
        combined = self.combined(left, right, join, left.rows)
        combined.orders = [*left.orders[:1], [(right.columns[0], "")]]
        return combined

    def join_with_extreme(self, left: Relation, column: Column) -> Relation:
        """Returns an outer join in which some rows have the one partner, so that its column is not constant."""
        outputs = [Column(sql(self.pick("min(g) + 2", "max(g) - 4")), values.GROUP)]
        right = self.derived(Query(self.select(outputs, Relation("owners", [], [], 200)), outputs, 1))
        join = optional(" LEFT JOIN {} ON {} % 4 = {}", right.text, column.text, right.columns[0].text)
        return replace(self.combined(left, right, join, left.rows), orders=[[(right.columns[0], "")]])

    def lateral_join(self, left: Relation, context: Context) -> Relation:
        outer = tuple(left.columns) + context.outer
        right = (
            self.chance(0.3)
            and self.unnested(outer)
            or self.derived(self.query(Context(outer, context.depth - 1, FEW)))
        )
        if self.chance(0.4):
            join = optional(" CROSS JOIN LATERAL {}", right.text)
        else:
            on = self.condition(Scope(tuple(left.columns + right.columns)), 1) if self.chance(0.5) else "true"
            join = optional(f" {self.pick('LEFT JOIN', 'LEFT JOIN', 'JOIN')} LATERAL {{}} ON {{}}", right.text, on)
        return self.combined(left, right, join, left.rows * max(right.rows, 1))

    def unnested(self, outer: tuple[Column, ...]) -> Relation | None:
        """Returns a set-returning function over a column of the outer row."""
        column = self.column(Scope(outer), "text[]", "int[]") if self.chance(0.7) else None
        column = column or self.column(Scope(outer), "int")
        if not column:
            return None
        alias = self.alias()
        call = sql("generate_series(1, {} % 4)" if column.type == "int" else "unnest({})", column.text)
        columns = [Column(f"{alias}.c0", values.TAG if column.type == "text[]" else values.NUMBER)]
        if self.chance(0.3):
            columns.append(Column(f"{alias}.c1", values.POSITIVE))
        names = f" WITH ORDINALITY {alias} (c0, c1)" if len(columns) > 1 else f" {alias} (c0)"
        return Relation(sql("{}" + names, call), columns, [it.text for it in columns], 2)

    def inner_relation(self, scope: Scope) -> tuple[Relation, Scope]:
        """Returns the FROM clause of a subquery in an expression, and the scope of that subquery's select list."""
        outer = scope.own + scope.outer if self.chance(0.8) else ()
        context = Context(outer, scope.subqueries - 1, FEW)
        relation = self.unnested(outer) if self.chance(0.2) else None
        if relation:
            relation.conditions.append(self.condition(self.scope(relation, context), 1))
        relation = relation or self.relation(context)
        return relation, self.scope(relation, context)

    def semi_join(self, relation: Relation) -> Node:
        """Returns a condition with a subquery that both servers run as a join, so the outer rows may be many."""
        inner = self.table(self.pick(schema.OWNERS, schema.NOTES, schema.DOCS))
        pairs = [(a, b) for a in relation.join_keys() for b in inner.join_keys() if a.domain is b.domain]
        if not pairs:
            return sql("true")
        a, b = self.pick(*pairs)
        inner.conditions.append(self.condition(Scope(tuple(inner.columns)), 1))
        negation = self.pick("", "", "NOT ")
        if self.chance(0.5):
            return sql(f"{{}} {negation}IN ({{}})", a.text, self.select([b], inner), kind="bool")
        inner.conditions.append(sql("{} = {}", b.text, a.text))
        return sql(negation + "EXISTS (SELECT 1 FROM {}{})", inner.text, inner.where(), kind="bool")

    def subquery_condition(self, scope: Scope) -> Node:
        if self.chance(0.25):
            query = self.query(Context(scope.own + scope.outer, scope.subqueries - 1, FEW))
            inner_scope = Scope(tuple((relation := self.derived(query)).columns))
        else:
            relation, inner_scope = self.inner_relation(scope)
        output = self.scalar(inner_scope.plain(), 1)
        partner = self.column(scope, output.type)
        if not partner or self.chance(0.45):
            pattern = self.pick("EXISTS", "NOT EXISTS") + " (SELECT 1 FROM {}{})"
            return sql(f"({pattern})", relation.text, relation.where(), kind="bool")
        operator = self.pick("IN", "IN", "NOT IN", "NOT IN", "> ALL", "<= ANY", "<> ANY", "= ALL")
        return sql(f"({{}} {operator} ({{}}))", partner.node(), self.select([output], relation), kind="bool")

    def subquery_value(self, scope: Scope) -> Column:
        relation, inner = self.inner_relation(scope)
        if self.chance(0.5):
            output = self.aggregate(inner)
            return Column(sql("({})", self.select([output], relation), kind=output.type), output.domain)
        order = self.order_by(self.sort_keys(relation, inner), relation.identity)
        output = self.window_call(inner, sql(" OVER ({})", order)) if self.chance(0.3) else self.scalar(inner, 1)
        if output.type in ("int", "text") and self.chance(0.25):
            query = self.select([output], relation, sql(" {}, 1 LIMIT 3", order))
            return Column(sql("ARRAY({})::text", query, kind="text"), values.TEXT)
        query = self.select([output], relation, sql(" {}, 1 LIMIT 1" + self.pick("", "", "", " OFFSET 1"), order))
        return Column(sql("({})", query, kind=output.type), output.domain)

    def sort_keys(self, relation: Relation, scope: Scope) -> list[SortKey]:
        """Returns sort keys: usually those of an index, read from either end."""
        if relation.orders and self.chance(0.65):
            keys = self.pick(*relation.orders)
            keys = keys[self.pick(0, 0, 0, len(keys) // 2) :][: self.pick(1, 2, 3, 3)]
            if self.chance(0.8):
                return keys if self.chance(0.6) else [(column, REVERSED[it]) for column, it in keys]
            columns = [column for column, _ in keys]
        else:
            columns = [self.scalar(scope.plain(), self.pick(0, 0, 1)) for _ in range(self.pick(1, 1, 2))]
        return [(it, self.pick("", *REVERSED)) for it in columns]

    def order_by(self, keys: list[SortKey], identity: list[Part]) -> Node:
        direction = self.pick("", "", " DESC")
        items = [sql("{}" + it, column.text) for column, it in keys] + [sql("{}" + direction, it) for it in identity]
        return sql("ORDER BY {}", joined(items))

    def window_call(self, scope: Scope, over: Node) -> Column:
        """Returns a call of a window function. The window's order must be total."""
        column = self.scalar(scope.plain(), 1)
        by_row = self.column(scope, "int") if self.chance(0.15) else None
        count = sql("(abs({} % 3) + 1)::int", by_row.node()) if by_row else self.typed(values.POSITIVE)
        match self.random.randrange(6):
            case 0:
                return Column(sql("row_number(){}", over), values.COUNT)
            case 1:
                return Column(sql("ntile({}){}", self.typed(values.POSITIVE), over), values.COUNT)
            case 2 | 3:
                default = optional(", {}", self.typed(column.domain)) if self.chance(0.3) else ""
                offset = (
                    optional(", {}{}", self.pick(count, self.typed(values.SMALL)), default) if self.chance(0.7) else ""
                )
                return Column(sql(self.pick("lag", "lead") + "({}{}){}", column.node(), offset, over), column.domain)
            case 4:
                call = sql(self.pick("first_value({})", "last_value({})"), column.node())
                call = self.pick(call, call, sql("nth_value({}, {})", column.node(), count))
                return Column(sql("{}{}", call, over), column.domain)
            case _:
                return self.aggregate(scope, over)
