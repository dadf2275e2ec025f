"""Statements as trees with parameters, and their text with placeholders or with literals."""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from functools import cached_property

from .values import EXTREMES, Domain, Draw, quoted

PLAIN_NUMBER = re.compile(r"-?[1-9]\d*(\.\d+)?|0|-?0\.\d+")
# The kind of a node that can be left out.
OPTIONAL = "optional"
QUERY = "query"


@dataclass(eq=False)
class Parameter:
    """A value that changes from one execution to the next.

    `needs_cast` is false where the context gives the value its type. `span` confines it to these distances from the
    execution's centre. `nulls` and `extremes` are probabilities. A parameter of type `x[]` over a domain of `x` is a
    list.
    """

    domain: Domain
    type: str
    needs_cast: bool = True
    nulls: float = 0.06
    extremes: float = 0.0
    span: tuple[int, int] | None = None

    def draw(self, draw: Draw) -> str | None:
        if self.type != self.domain.type + "[]" and not (self.type.endswith("[]") and self.domain.type == "int"):
            return self.draw_item(draw, self.type)
        if draw.random() < self.nulls:
            return None
        items = (self.draw_item(draw, self.type[:-2]) for _ in range(int(draw.random() * 6)))
        return "{" + ",".join("NULL" if it is None else f'"{it}"' for it in items) + "}"

    def draw_item(self, draw: Draw, type_: str) -> str | None:
        luck = draw.random()
        if luck < self.nulls:
            return None
        if luck < self.nulls + self.extremes and type_ in EXTREMES:
            return draw.anywhere(EXTREMES[type_])
        if self.span:
            return draw.near(self.domain, *self.span)
        return draw.near(self.domain, -2, 2) if luck < 0.8 else draw.anywhere(self.domain.values)

    def literal(self, value: str | None) -> str:
        cast = f"::{self.type}" if self.needs_cast else ""
        if value is None:
            return "NULL" + cast
        is_bare = self.type in ("int", "numeric") or not cast and self.type in ("bigint", "float8")
        if is_bare and PLAIN_NUMBER.fullmatch(value) and (self.type != "numeric" or "." in value or not cast):
            return value
        return value if self.type == "bool" else quoted(value) + cast


@dataclass(eq=False)
class Node:
    """A piece of SQL.

    A node with a `kind` can be replaced by another of its kind without making the answer ambiguous.
    """

    parts: tuple["Part", ...]
    kind: str = ""


Part = str | Node | Parameter


def sql(pattern: str, *arguments: Part, kind: str = "") -> Node:
    """Returns the pattern with an argument in the place of each `{}`."""
    first, *rest = pattern.split("{}")
    parts: list[Part] = [first]
    for argument, text in zip(arguments, rest, strict=True):
        parts += (argument, text)
    return Node(tuple(parts), kind)


def joined(parts: Iterable[Part], separator: str = ", ") -> Node:
    return Node(tuple(it for part in parts for it in (separator, part))[1:])


def optional(pattern: str, *arguments: Part) -> Node:
    return sql(pattern, *arguments, kind=OPTIONAL)


def flatten(part: Part, leaves: list[str | Parameter]) -> list[str | Parameter]:
    if isinstance(part, Node):
        for child in part.parts:
            flatten(child, leaves)
    elif isinstance(part, str) and leaves and isinstance(leaves[-1], str):
        leaves[-1] += part
    else:
        leaves.append(part)
    return leaves


def descendants(part: Part) -> Iterator[Node]:
    """Yields the nodes of a tree, parents first."""
    if isinstance(part, Node):
        yield part
        for child in part.parts:
            yield from descendants(child)


Values = dict[Parameter, str | None]


@dataclass(eq=False)
class Statement:
    """A statement with one right answer.

    `sorted_by` lists the output columns whose sequence is determined. `table` is the table that the statement writes.
    `may_stop_early` marks a page that is followed by rows on which the query fails: whether PostgreSQL reaches them
    depends on its plan, so its errors prove nothing.
    """

    tree: Node
    shape: str
    sorted_by: tuple[int, ...] = ()
    table: str = ""
    may_stop_early: bool = False
    # The centre around which the statement's fixed constants were drawn.
    centre: float = field(default=0.5, repr=False)

    @cached_property
    def leaves(self) -> list[str | Parameter]:
        return flatten(self.tree, [])

    @cached_property
    def parameters(self) -> list[Parameter]:
        return list(dict.fromkeys(it for it in self.leaves if isinstance(it, Parameter)))

    def with_literals(self, values: Values) -> str:
        return "".join([it if isinstance(it, str) else it.literal(values[it]) for it in self.leaves])

    def with_placeholders(self, are_declared: bool) -> str:
        def placeholder(parameter: Parameter) -> str:
            # The oid of `vector` differs between servers, so that type is never declared.
            has_cast = parameter.needs_cast and (not are_declared or parameter.type == "vector")
            return f"${self.parameters.index(parameter) + 1}" + (f"::{parameter.type}" if has_cast else "")

        return "".join(it if isinstance(it, str) else placeholder(it) for it in self.leaves)


@dataclass(frozen=True)
class Execution:
    """One execution of a statement.

    `protocol` is `text` (literals, simple query), `declared` or `inferred` (a named prepared statement with or without
    parameter types), or `unnamed` (parsed again for each execution).
    """

    statement: Statement
    protocol: str
    values: Values


@dataclass(frozen=True)
class Command:
    """A fixed statement that must succeed. `only` names the server that gets it, if the other one does not."""

    text: str
    only: str = ""


@dataclass(frozen=True)
class Setting:
    """A change of a session setting. Only the time zone is changed on PostgreSQL, too."""

    name: str
    value: str

    def command(self) -> Command:
        return Command(f"SET {self.name} = '{self.value}'", "" if self.name == "timezone" else "quiver")


Step = Execution | Command | Setting
