"""Random expressions and conditions.

No expression can fail on any row, so the order of evaluation does not matter: operands of arithmetic are small, and
divisors are guarded. Every expression reads a column of its own query, so it is valid as a grouping key and as the
argument of an aggregate.
"""

import random
from abc import ABC, abstractmethod
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import TypeVar

from . import values
from .syntax import Node, Parameter, Part, joined, optional, sql
from .values import Domain, Draw

T = TypeVar("T")
# The types that are sorted, grouped and returned. Equal values of these types are indistinguishable.
SCALARS = ("int", "bigint", "numeric", "float8", "text", "bool", "date", "timestamptz")
COMPARISONS = ("=", "=", "<", "<=", ">", ">=", "<>")
REGULAR_EXPRESSIONS = values.listed("text", ["", ".*", "1$", "^(a1|ab2)$", "^a", "^a1$", "^b_", "a|é", "b_"])
DOCUMENT_KEYS = values.listed("text", ["a", "n", "t00", "t01", "t02", "t03", "t07", "x"])
# Other types that a column of a type is compared with.
RELATED_TYPES = {
    "int": ("bigint", "bigint", "numeric", "float8"),
    "bigint": ("numeric",),
    "numeric": ("float8",),
    "date": ("timestamp", "timestamptz"),
    "timestamptz": ("date", "timestamp"),
}


@dataclass(frozen=True)
class Column:
    """A column or an expression. `matches` estimates how many rows share one value, if it is a key to join by."""

    text: Part
    domain: Domain
    matches: float = 0

    @property
    def type(self) -> str:
        return self.domain.type

    def node(self) -> Node:
        return Node((self.text,), self.type)


@dataclass(frozen=True)
class Scope:
    """The columns that an expression may read, and how deeply subqueries may still nest in it."""

    own: tuple[Column, ...]
    outer: tuple[Column, ...] = ()
    subqueries: int = 0

    def plain(self) -> "Scope":
        return replace(self, subqueries=0)


class Expressions(ABC):
    """The grammar of expressions. An instance makes one statement."""

    def __init__(self, source: random.Random):
        self.random = source
        self.centre = source.random()
        # The share of values that are written as constants, which the simplifier sees in a cached plan, too.
        self.constant_share = self.pick(0.0, 0.0, 0.3, 0.6)

    @abstractmethod
    def subquery_condition(self, scope: Scope) -> Node: ...

    @abstractmethod
    def subquery_value(self, scope: Scope) -> Column: ...

    def chance(self, share: float) -> bool:
        return self.random.random() < share

    def pick(self, *options: T) -> T:
        return options[int(self.random.random() * len(options))]

    def some(self, options: Sequence[T], most: int) -> list[T]:
        return self.random.sample(options, min(len(options), self.random.randint(1, most)))

    def value(self, parameter: Parameter) -> Part:
        if self.chance(self.constant_share):
            return parameter.literal(parameter.draw(Draw(self.random, self.centre)))
        return parameter

    def typed(self, domain: Domain, nulls: float = 0.06) -> Part:
        return self.value(Parameter(domain, domain.type, nulls=nulls))

    def comparand(self, column: Column, span: tuple[int, int] | None = None) -> Part:
        """Returns a value to compare the column with, which may be extreme or of another type."""
        if column.type in RELATED_TYPES and self.chance(0.15):
            type_ = self.pick(*RELATED_TYPES[column.type])
            return self.value(Parameter(column.domain, type_, extremes=0.2, span=span))
        return self.value(Parameter(column.domain, column.type, self.chance(0.15), extremes=0.07, span=span))

    def column(self, scope: Scope, *types: str) -> Column | None:
        found = [it for it in scope.own if it.type in types]
        return self.pick(*found) if found else None

    def scalar_column(self, scope: Scope) -> Column:
        column = self.column(scope, *SCALARS)
        assert column, "every relation has a scalar column"
        return column

    def peer(self, scope: Scope, column: Column) -> Part | None:
        """Returns a column of the same type, preferably one of an outer query."""
        columns = scope.outer if scope.outer and self.chance(0.6) else scope.own
        found = [it for it in columns if it.type == column.type]
        return self.pick(*found).node() if found else None

    def operand(self, scope: Scope, column: Column) -> Part:
        """Returns a value of the column's type that is safe to compute with."""
        return self.chance(0.5) and self.peer(scope, column) or self.typed(column.domain)

    def other_side(self, scope: Scope, column: Column) -> Part:
        return self.chance(0.3 if scope.outer else 0.12) and self.peer(scope, column) or self.comparand(column)

    def scalar(self, scope: Scope, depth: int = 2) -> Column:
        if scope.subqueries and self.chance(0.2):
            return self.subquery_value(scope)
        if depth and self.chance(0.1):
            return Column(self.condition(scope, depth - 1), values.BOOL)
        if depth and self.chance(0.08) and (converted := self.from_container(scope)):
            return converted
        column = self.scalar_column(scope)
        while depth and self.chance(0.4):
            depth -= 1
            column = self.converted(column) if self.chance(0.2) else self.computed(scope, column)
        return column

    def of_type(self, scope: Scope, domain: Domain) -> Part:
        column = self.column(scope, domain.type)
        if not column:
            return self.typed(domain)
        return (self.computed(scope, column) if self.chance(0.3) else column).node()

    def computed(self, scope: Scope, column: Column) -> Column:
        """Returns an expression over the column that has the column's type."""
        this, other = column.node(), self.operand(scope, column)
        if column.type == "int" and self.chance(0.65):
            node = self.arithmetic(this, other)
        elif column.type == "text" and self.chance(0.5):
            node = self.pick(
                sql(self.pick("lower({})", "upper({})", "reverse({})", "({} || '')"), this),
                sql(self.pick("({} || {})", "concat({}, {})"), this, other),
                sql(self.pick("left({}, {})", "substr({}, {})"), this, self.typed(values.SMALL)),
            )
        elif column.type in ("numeric", "float8") and self.chance(0.5):
            node = sql(self.pick("({} + {})", "({} - {})", "abs({} - {})"), this, other)
        elif column.type == "date" and self.chance(0.4):
            node = sql(self.pick("({} + {})", "({} - {})"), this, self.typed(values.SMALL))
        elif column.type == "timestamptz" and self.chance(0.5):
            shifted = sql("({} + {})", this, self.typed(values.INTERVAL))
            node = self.pick(shifted, sql(f"date_trunc('{self.pick('hour', 'day', 'week')}', {{}})", this))
        else:
            node = self.conditional(scope, column, other)
        return Column(Node((node,), column.type), column.domain)

    def arithmetic(self, this: Node, other: Part) -> Node:
        match self.random.randrange(6):
            case 0 | 1:
                return sql(self.pick("({} + {})", "({} - {})", "({} & {})", "({} | {})", "({} # {})"), this, other)
            case 2:
                return sql(self.pick("({} * {})", "({} + {})", "({} - {})"), this, self.typed(values.SMALL))
            case 3:
                return sql(self.pick("({} / nullif({}, 0))", "({} % nullif({}, 0))"), this, other)
            case 4:
                identities = ("* 0", "* 1", "+ 0", "/ 1", "% 1", "& 0", "| 0", "# 0", "/ 3", "% 4", ">> 0", "* -1")
                return sql(self.pick(*(f"({{}} {it})" for it in identities), "(- {})", "abs({})", "{}::bigint"), this)
            case _:
                patterns = ("({} - {})", "({} # {})", "({} & ~ {})", "({} / nullif({}, 0))")
                return sql(self.pick(*patterns, "CASE WHEN {} <> 0 THEN 100 / {} END"), this, this)

    def conditional(self, scope: Scope, column: Column, other: Part) -> Node:
        this = column.node()
        match self.random.randrange(6):
            case 0 | 1 | 2:
                name = self.pick("coalesce", "coalesce", "nullif", "greatest", "least")
                return sql(name + "({}, {})", *self.pick((this, other), (this, other), (other, this)))
            case 3:
                otherwise = optional(" ELSE {}", this) if self.chance(0.7) else ""
                return sql("CASE {} WHEN {} THEN {}{} END", this, self.typed(column.domain), other, otherwise)
            case _:
                arms = [sql("WHEN {} THEN {}", self.condition(scope.plain(), 0), self.pick(this, other))]
                if self.chance(0.3):
                    arms.append(
                        optional("WHEN {} THEN {}", self.condition(scope.plain(), 0), self.typed(column.domain))
                    )
                otherwise = optional(" ELSE {}", self.pick(this, self.typed(column.domain))) if self.chance(0.7) else ""
                return sql("CASE {}{} END", joined(arms, " "), otherwise)

    def converted(self, column: Column) -> Column:
        """Returns an expression over the column that has another type."""
        conversions = {
            "int": (("{}::text", values.TEXT), ("({} * 0.5)", values.PRICE), ("{}::float8", values.FLOAT)),
            "bigint": (("({} % 7)", values.NUMBER),),
            "numeric": (("{}::bigint", values.NUMBER), ("round({}, 1)", values.PRICE), ("floor({})", values.PRICE)),
            "text": (("length({})", values.GROUP), ("{}::varchar(2)::text", values.TEXT)),
            "bool": (("({})::int", values.GROUP),),
            "date": (("{}::timestamptz", values.TIME), ("extract(day FROM {})::int", values.NUMBER)),
            "timestamptz": (("{}::date", values.DATE), ("extract(hour FROM {})::int", values.NUMBER)),
        }
        if column.type not in conversions:
            return column
        pattern, domain = self.pick(*conversions[column.type])
        return Column(sql(pattern, column.node(), kind=domain.type), domain)

    def from_container(self, scope: Scope) -> Column | None:
        column = self.column(scope, "text[]", "int[]", "jsonb")
        if not column:
            return None
        if column.type == "jsonb":
            return Column(sql("({} ->> 'n')::int", column.text), values.NUMBER)
        first, last = self.typed(values.SMALL, 0.15), self.typed(values.COUNT, 0.15)
        item = values.TAG if column.type == "text[]" else values.NUMBER
        return self.pick(
            Column(sql("({})[{}]", column.text, first), item),
            Column(sql("cardinality({})", column.text), values.GROUP),
            Column(sql("({})[{}:{}]::text", column.text, first, last), values.TEXT),
            Column(
                sql("({} || {}::varchar(2)[]::text)", sql("{}::text", column.text), self.untyped(values.TAGS)),
                values.TEXT,
            ),
        )

    def untyped(self, domain: Domain) -> Part:
        return self.value(Parameter(domain, domain.type, needs_cast=False))

    def condition(self, scope: Scope, depth: int = 2) -> Node:
        luck = self.random.random()
        if depth and luck < 0.3:
            left, right = self.condition(scope, depth - 1), self.condition(scope, depth - 1)
            patterns = ("({} AND {})", "({} OR {})") * 4 + ("({} = {})", "({} IS DISTINCT FROM {})")
            return sql(self.pick(*patterns), left, right, kind="bool")
        if depth and luck < 0.38:
            tests = ("IS TRUE", "IS NOT TRUE", "IS FALSE", "IS NOT FALSE", "IS NULL", "= false", "<> true")
            pattern = "(NOT {})" if self.chance(0.6) else f"({{}} {self.pick(*tests)})"
            return sql(pattern, self.condition(scope, depth - 1), kind="bool")
        if depth and luck < 0.42:
            return self.redundant(scope)
        if scope.subqueries and self.chance(0.3):
            return self.subquery_condition(scope)
        if self.chance(0.12) and (found := self.container_condition(scope)):
            return found
        column = self.scalar(scope.plain(), 1) if depth and self.chance(0.4) else self.scalar_column(scope)
        if self.chance(0.22):
            return self.pair(scope, column)
        return self.row_comparison(scope) if self.chance(0.06) else self.test(scope, column)

    def redundant(self, scope: Scope) -> Node:
        """Returns a condition that two-valued logic would simplify."""
        a, b = self.condition(scope.plain(), 0), self.condition(scope.plain(), 0)
        flag = self.typed(values.BOOL, 0.25)
        forms: tuple[tuple[str, tuple[Part, ...]], ...] = (
            ("({} OR NOT {})", (a, a)),
            ("({} AND NOT {})", (a, a)),
            ("({} OR ({} AND {}))", (a, a, b)),
            ("(({} AND {}) OR ({} AND NOT {}))", (a, b, a, b)),
            ("({} AND {})", (flag, a)),
            ("({} OR {})", (a, flag)),
            ("({} = {})", (a, flag)),
            ("CASE WHEN {} THEN {} ELSE {} END", (a, b, flag)),
            ("CASE WHEN {} THEN {} WHEN {} THEN false END", (a, flag, b)),
            ("coalesce({}, {})", (a, flag)),
        )
        pattern, arguments = self.pick(*forms)
        return sql(pattern, *arguments, kind="bool")

    def pair(self, scope: Scope, column: Column) -> Node:
        """Returns two tests of one column, which a simplifier or an index may merge."""
        test = self.in_list if self.chance(0.5) else self.test
        return sql(self.pick("({} AND {})", "({} OR {})"), test(scope, column), test(scope, column), kind="bool")

    def in_list(self, scope: Scope, column: Column) -> Node:
        count = self.pick(0, 1, 1, 1, 2, 3, 4, 4, 18 if self.chance(0.2) else 2)
        rest = Node(tuple(optional(", {}", self.other_side(scope, column)) for _ in range(count)))
        pattern = self.pick("({} IN ({}{}))", "({} NOT IN ({}{}))")
        return sql(pattern, column.node(), self.other_side(scope, column), rest, kind="bool")

    def test(self, scope: Scope, column: Column) -> Node:
        this = column.node()
        match self.random.randrange(14):
            case 0 | 1:
                return self.in_list(scope, column)
            case 2:
                pattern = (
                    f"({{}} {self.pick('', '', '', 'NOT ')}BETWEEN {self.pick('', '', '', 'SYMMETRIC ')}{{}} AND {{}})"
                )
                node = sql(pattern, this, self.comparand(column, (-6, 1)), self.comparand(column, (-1, 6)))
            case 3:
                node = sql(self.pick("({} IS NULL)", "({} IS NOT NULL)"), this)
            case 4:
                operator = self.pick(
                    "= ANY", "= ANY", "= ANY", "<> ALL", "<> ALL", "> ALL", "<= ANY", "<> ANY", "= ALL"
                )
                node = sql(f"({{}} {operator} ({{}}))", this, self.list_of(column))
            case 5:
                pattern = self.pick("({} IS DISTINCT FROM {})", "({} IS NOT DISTINCT FROM {})")
                node = sql(pattern, this, self.other_side(scope, column))
            case 6:
                value = self.typed(column.domain, 0.3)
                node = sql("({} IS NULL OR {} = {})", value, this, value)
            case 7 | 8 | 9 if column.type == "text":
                operator = self.pick("LIKE", "LIKE", "LIKE", "NOT LIKE", "ILIKE", "~", "!~")
                patterns = REGULAR_EXPRESSIONS if "~" in operator else values.PATTERN
                node = sql(f"({{}} {operator} {{}})", this, self.untyped(patterns))
            case 7 | 8 | 9 if column.type == "bool":
                node = sql(self.pick("({})", "(NOT {})"), this)
            case _:
                sides = (this, self.other_side(scope, column))
                node = sql(f"({{}} {self.pick(*COMPARISONS)} {{}})", *(sides if self.chance(0.85) else sides[::-1]))
        return Node(node.parts, "bool")

    def list_of(self, column: Column) -> Part:
        if self.chance(0.2):
            return sql("ARRAY[{}]", joined(self.typed(column.domain) for _ in range(self.random.randint(1, 4))))
        type_ = "bigint" if column.type == "int" and self.chance(0.2) else column.type
        return self.value(Parameter(column.domain, type_ + "[]", extremes=0.05))

    def row_comparison(self, scope: Scope) -> Node:
        columns = [self.scalar_column(scope) for _ in range(self.pick(2, 2, 3))]
        left = joined(it.node() for it in columns)
        first, second = (joined(self.operand(scope, it) for it in columns) for _ in range(2))
        if self.chance(0.3):
            return sql(
                self.pick("(({}) IN (({}), ({})))", "(({}) NOT IN (({}), ({})))"), left, first, second, kind="bool"
            )
        return sql(f"(({{}}) {self.pick(*COMPARISONS, 'IS DISTINCT FROM')} ({{}}))", left, first, kind="bool")

    def container_condition(self, scope: Scope) -> Node | None:
        column = self.column(scope, "text[]", "int[]", "jsonb", "interval")
        if not column:
            return None
        if column.type == "interval":
            node = sql(f"({{}} {self.pick(*COMPARISONS)} {{}})", column.text, self.interval())
        elif column.type == "jsonb":
            keys = self.value(Parameter(DOCUMENT_KEYS, "text[]"))
            node = self.pick(
                sql("({} @> {})", column.text, self.untyped(values.DOCUMENT)),
                sql("({} ? {})", column.text, self.untyped(DOCUMENT_KEYS)),
                sql(self.pick("({} ?| {})", "({} ?& {})"), column.text, keys),
            )
        else:
            item = values.TAG if column.type == "text[]" else values.NUMBER
            items = self.value(Parameter(item, column.type))
            node = self.pick(
                sql(self.pick("({} @> {})", "({} && {})", "({} && {})", "({} <@ {})"), column.text, items),
                sql(self.pick("({} = ANY ({}))", "({} = ANY ({}))", "({} <> ALL ({}))"), self.typed(item), column.text),
            )
        return Node(node.parts, "bool")

    def interval(self) -> Part:
        """Returns an interval. A cast with fields changes how a literal is read."""
        fields = self.pick("", "", " day", " hour", " minute to second")
        return sql("{}::interval" + fields, self.untyped(values.INTERVAL))

    def aggregate(self, scope: Scope, over: Part = "") -> Column:
        """Returns a call of an aggregate whose value does not depend on the order of its rows. `over` is its window."""
        column = self.scalar(scope.plain(), 1)
        this = column.node()
        distinct = "DISTINCT " if not over and self.chance(0.15) else ""
        luck = self.random.random()
        if luck < 0.15:
            call, domain = sql("count(*)"), values.COUNT
        elif luck < 0.3:
            call, domain = sql(f"count({distinct}{{}})", this), values.COUNT
        elif luck < 0.4 and not over:
            direction = self.pick("", " DESC", " NULLS FIRST")
            if column.type in ("int", "text", "date"):
                call = sql(f"array_agg({distinct}{{}} ORDER BY {{}}{direction})", this, this)
                call = sql("md5({}{}::text)", call, self.filter(scope))
                return Column(call, values.TEXT)
            if column.type != "bool" and self.chance(0.3):
                call = sql("rank({}) WITHIN GROUP (ORDER BY {})", self.typed(column.domain), this)
                return Column(call, values.COUNT)
            return Column(sql("percentile_disc(0.5) WITHIN GROUP (ORDER BY {})", this), column.domain)
        elif column.type == "bool":
            call, domain = sql(self.pick("bool_and({})", "bool_or({})"), this), values.BOOL
        elif luck < 0.7 and column.type in ("int", "numeric", "float8"):
            call, domain = sql(f"sum({distinct}{{}})", this), column.domain
            if column.type == "int":
                # The sum of bigints is numeric, whose division is not that of integers.
                return Column(sql("({}{}{})::bigint", call, self.filter(scope), over), domain)
        elif luck < 0.75 and column.type in ("int", "numeric") and not over:
            return Column(sql("round(avg({}), 3)", this), values.PRICE)
        else:
            call, domain = sql(self.pick("min({})", "max({})"), this), column.domain
        return Column(sql("{}{}{}", call, self.filter(scope), over), domain)

    def filter(self, scope: Scope) -> Part:
        return optional(" FILTER (WHERE {})", self.condition(scope.plain(), 1)) if self.chance(0.2) else ""
