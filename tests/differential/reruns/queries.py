"""Random queries with one right answer.

A LIMIT either follows a total order, or the query returns nothing but its sort keys, so ties never show.
"""

from dataclasses import replace

from . import schema, values
from .expressions import Column, Scope
from .relations import ALL, FEW, REVERSED, Context, Query, Relation, Relations, SortKey
from .syntax import QUERY, Node, Parameter, Part, Statement, joined, optional, sql

ROW_FRAMES = (
    "",
    "",
    " ROWS 2 PRECEDING",
    " ROWS BETWEEN 1 PRECEDING AND 1 FOLLOWING",
    " ROWS BETWEEN 1 FOLLOWING AND 3 FOLLOWING",
)
PEER_FRAMES = (
    "",
    "",
    " RANGE BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING",
    " GROUPS BETWEEN 1 PRECEDING AND CURRENT ROW",
)
RADIUS = values.listed("float8", [0, 1, 1.5, 2, 3])
# The second value does not fit a smallint.
CAST_LIMIT = values.listed("int", [1, 40000, 2, 3])
TILES = values.integers(0, 3)
FIRST_PAGES = values.integers(0, 9)


class Queries(Relations):
    """The grammar of queries."""

    def statement(self) -> Statement:
        if self.chance(0.015):
            return self.page_before_failure()
        # Most statements read few rows, as the inline executor requires and as keeps the test fast.
        context = Context(depth=self.pick(0, 1, 1, 2), budget=ALL if self.chance(0.3) else FEW)
        forms = [self.plain] * 6 + [self.page] * 5 + [self.grouped] * 4 + [self.search] * 2
        forms += (self.distinct, self.distinct_on, self.windowed, self.windowed, self.ranked, self.set_operation)
        forms += (self.with_query, self.recursive, self.expanded, self.extremes)
        form = self.invalid_count if self.chance(0.005) else self.pick(*forms)
        query = form(context)
        if query.rows > 2 * FEW:
            query = self.summary(query) if self.chance(0.5) else self.sorted(query, must_limit=True)
        elif not query.sorted_by and self.chance(0.3):
            query = self.sorted(query)
        return Statement(query.text, form.__name__, query.sorted_by, centre=self.centre)

    def query(self, context: Context) -> Query:
        forms = [self.plain, self.page, self.grouped] * 3
        forms += (self.distinct, self.distinct_on, self.windowed, self.set_operation, self.extremes, self.search)
        return self.pick(*forms)(context)

    def outputs(self, relation: Relation, scope: Scope) -> list[Column]:
        keys = [self.pick(*relation.join_keys())] if relation.join_keys() and self.chance(0.8) else []
        return [self.shrinkable(it) for it in keys + [self.scalar(scope) for _ in range(self.pick(1, 1, 2, 3))]]

    def shrinkable(self, column: Column) -> Column:
        return replace(column, text=column.node())

    def limit(self) -> Node:
        count = self.value(Parameter(values.LIMIT, self.pick("int", "bigint"), False, 0)) if self.chance(0.3) else None
        offset = optional(" OFFSET {}", Parameter(values.OFFSET, "bigint", False, 0.03)) if self.chance(0.3) else ""
        return sql(" LIMIT {}{}", count or self.pick("1", "2", "3", "5", "10", "20"), offset)

    def sorted(self, query: Query, must_limit: bool = False) -> Query:
        """Sorts a query by its output columns: by all of them if a LIMIT follows."""
        if query.sorted_by:
            relation = self.derived(query)
            query = Query(self.select(relation.columns, relation), query.outputs, query.rows)
        places = list(range(len(query.outputs)))
        if self.chance(0.5):
            self.random.shuffle(places)
        has_limit = must_limit or self.chance(0.5)
        places = places if has_limit else places[: self.pick(1, 2, 5)]
        keys = ", ".join(f"{place + 1}{self.pick('', '', *REVERSED)}" for place in places)
        text = sql(f"{{}} ORDER BY {keys}{{}}", query.text, self.limit() if has_limit else "", kind=QUERY)
        return Query(text, query.outputs, min(query.rows, 15) if has_limit else query.rows, tuple(places))

    def summary(self, query: Query) -> Query:
        """Reduces many rows to one that depends on each of them."""
        relation = self.derived(query)
        calls = {"int": "sum({})", "numeric": "sum({})", "bool": "sum({}::int)", "text": "sum(length({}))"}
        outputs = [sql("count(*)")]
        for it in relation.columns:
            outputs.append(optional(", count({}), " + calls.get(it.type, "max({})"), it.text, it.text))
        return Query(sql("SELECT {} FROM {}", Node(tuple(outputs)), relation.text), [], 1)

    def plain(self, context: Context) -> Query:
        relation = self.relation(context)
        outputs = self.outputs(relation, self.scope(relation, context))
        return Query(self.select(outputs, relation), outputs, relation.rows)

    def indexed_relation(self, context: Context) -> Relation:
        """Returns a relation for a query that an ordered index answers without reading all rows."""
        return self.relation(replace(context, budget=ALL) if not context.outer and self.chance(0.5) else context)

    def seek(self, relation: Relation, scope: Scope, keys: list[SortKey]) -> None:
        """Adds the conditions with which a page starts in the middle of an index."""
        first = keys[0][0]
        if len(keys) > 1 and relation.rows > FEW and self.chance(0.6):
            test = self.in_list(scope, first) if self.chance(0.3) else sql("{} = {}", first.text, self.comparand(first))
            relation.conditions.append(Node((test,), "bool"))
            keys = keys[1:]
        if self.chance(0.4):
            columns = [column for column, _ in keys[: self.pick(1, 3)]]
            pattern = (
                f"({{}}) {self.pick('<', '<=', '>', '>=')} ({{}})"
                if len(columns) > 1
                else f"{{}} {self.pick('<', '>', '>=')} {{}}"
            )
            bounds = joined(self.comparand(it) for it in columns)
            relation.conditions.append(sql(pattern, joined(it.text for it in columns), bounds, kind="bool"))

    def page(self, context: Context) -> Query:
        relation = self.indexed_relation(context)
        scope = self.scope(relation, context)
        keys = self.sort_keys(relation, scope)
        self.seek(relation, scope.plain(), keys)
        if self.chance(0.25):
            outputs, identity = [column for column, _ in keys], []
        else:
            outputs, identity = self.outputs(relation, scope), relation.identity
        limit = self.limit()
        if context.outer and self.chance(0.05) and (count := self.column(Scope(context.outer), "int")):
            limit = sql(" LIMIT least(abs({}), 2)", count.text)
        has_limit = relation.rows > FEW or self.chance(0.8)
        rest = sql(" {}{}", self.order_by(keys, identity), limit if has_limit else "")
        rows = min(relation.rows, 10) if has_limit else relation.rows
        return Query(self.select(outputs, relation, rest), outputs, rows, tuple(range(len(outputs))))

    def extremes(self, context: Context) -> Query:
        relation = self.indexed_relation(context)
        scope = self.scope(relation, context).plain()
        keys = self.sort_keys(relation, scope)
        self.seek(relation, scope, keys)
        column = keys[-1][0]
        names = ("bool_and", "bool_or") if column.type == "bool" else ("min", "max")
        outputs = [Column(sql(it + "({})", column.text), column.domain) for it in self.some(names, 2)]
        if len(keys) == 1 or self.chance(0.5):
            return Query(self.select(outputs, relation), outputs, 1)
        outputs.insert(0, keys[0][0])
        return Query(self.select(outputs, relation, " GROUP BY 1"), outputs, min(relation.rows, 200))

    def grouped(self, context: Context) -> Query:
        relation = self.relation(context)
        scope = self.scope(relation, context).plain()
        keys = [self.shrinkable(it) for it, _ in self.sort_keys(relation, scope)] if self.chance(0.7) else []
        aggregates = [self.shrinkable(self.aggregate(scope)) for _ in range(self.pick(1, 1, 2, 3))]
        if self.chance(0.05) and (interval := self.column(scope, "interval")):
            # Equal intervals are written differently, so the key is not returned.
            return Query(self.select(aggregates, relation, sql(" GROUP BY {}", interval.text)), aggregates, 10)
        rest: list[Part] = []
        if keys:
            pattern = self.pick(*["{}"] * 9, "ROLLUP ({})", "CUBE ({})", "GROUPING SETS (({}), ())")
            rest.append(sql(" GROUP BY " + pattern, joined(it.text for it in keys)))
        # PostgreSQL 16 mistakes conditions on constant keys of grouping sets, so HAVING reads the aggregates only.
        groups = Scope(tuple(aggregates), context.outer)
        if self.chance(0.25):
            rest.append(optional(" HAVING {}", self.condition(groups, 1)))
        if self.chance(0.15):
            aggregates.append(self.scalar(groups))
        outputs = [replace(it, matches=min(it.matches, 1)) if len(keys) == 1 else it for it in keys] + aggregates
        query = Query(self.select(outputs, relation, Node(tuple(rest))), outputs, relation.rows if keys else 1)
        return self.sorted(query, must_limit=True) if keys and self.chance(0.3) else query

    def distinct(self, context: Context) -> Query:
        relation = self.relation(context)
        outputs = [self.shrinkable(it) for it, _ in self.sort_keys(relation, self.scope(relation, context))]
        if self.chance(0.15):
            outputs.append(Column(sql("count(*) OVER (PARTITION BY {})", outputs[0].text), values.COUNT))
        query = Query(self.select(outputs, relation, prefix="DISTINCT "), outputs, relation.rows)
        return self.sorted(query, must_limit=True) if self.chance(0.5) else query

    def distinct_on(self, context: Context) -> Query:
        relation = self.relation(context)
        scope = self.scope(relation, context).plain()
        keys = self.sort_keys(relation, scope)
        outputs = self.outputs(relation, scope)
        has_limit = self.chance(0.4)
        rest = sql(" {}{}", self.order_by(keys, relation.identity), self.limit() if has_limit else "")
        text = self.select(outputs, relation, rest, sql("DISTINCT ON ({}) ", keys[0][0].text))
        return Query(text, outputs, min(relation.rows, 10) if has_limit else relation.rows, tuple(range(len(outputs))))

    def window(self, relation: Relation, scope: Scope) -> tuple[Part, list[SortKey]]:
        """Returns a PARTITION BY clause and the sort keys within a partition."""
        keys = self.sort_keys(relation, scope)
        if len(keys) > 1 and self.chance(0.7):
            return sql("PARTITION BY {} ", keys[0][0].text), keys[1:]
        if self.chance(0.5):
            key = (
                self.pick(*relation.join_keys())
                if relation.join_keys() and self.chance(0.6)
                else self.scalar_column(scope)
            )
            return optional("PARTITION BY {} ", key.text), keys
        return "", keys

    def windowed(self, context: Context) -> Query:
        relation = self.relation(context)
        scope = self.scope(relation, context).plain()
        outputs = self.outputs(relation, scope)
        partition, keys = self.window(relation, scope)
        # Equal rows may be numbered in any order, so all functions that tell them apart share one window.
        if self.chance(0.6):
            over = sql(" OVER ({}{}{})", partition, self.order_by(keys, relation.identity), self.pick(*ROW_FRAMES))
            outputs += [self.shrinkable(self.window_call(scope, over)) for _ in range(self.pick(1, 1, 2))]
        else:
            frames = list(PEER_FRAMES) if relation.rows <= 10 * FEW else [""]
            if len(keys) == 1 and keys[0][0].type == "int" and relation.rows <= 10 * FEW:
                frames.append(" RANGE BETWEEN 2 PRECEDING AND 1 FOLLOWING")
            over = sql(" OVER ({}{}{})", partition, self.order_by(keys, []), self.pick(*frames))
            rank = Column(sql(self.pick("rank(){}", "dense_rank(){}"), over), values.COUNT)
            outputs.append(self.shrinkable(rank if self.chance(0.5) else self.aggregate(scope, over)))
        if self.chance(0.2):
            other, _ = self.window(relation, scope)
            outputs.append(self.shrinkable(self.aggregate(scope, sql(" OVER ({})", other))))
        if self.chance(0.6):
            return Query(self.select(outputs, relation), outputs, relation.rows)
        places = tuple(range(len(outputs)))
        rest = sql(" {}{}", self.order_by(keys, [str(it + 1) for it in places]), self.limit())
        return Query(self.select(outputs, relation, rest), outputs, min(relation.rows, 10), places)

    def ranked(self, context: Context) -> Query:
        """Returns the first rows of each partition."""
        relation = self.relation(context)
        scope = self.scope(relation, context).plain()
        partition, keys = self.window(relation, scope)
        name = self.pick("row_number", "row_number", "rank", "dense_rank")
        order = self.order_by(keys, relation.identity if name == "row_number" else [])
        outputs = [*self.outputs(relation, scope), Column(sql(name + "() OVER ({}{})", partition, order), values.COUNT)]
        outer = self.derived(Query(self.select(outputs, relation), outputs, relation.rows))
        bound = self.value(Parameter(values.COUNT, "int", False))
        outer.conditions.append(sql(f"{{}} {self.pick('<=', '<=', '<', '=')} {{}}", outer.columns[-1].text, bound))
        if self.chance(0.3):
            outer.conditions.append(self.condition(Scope(tuple(outer.columns)), 1))
        return Query(self.select(outer.columns, outer), outer.columns, relation.rows)

    def set_operation(self, context: Context) -> Query:
        first = self.pick(self.plain, self.plain, self.page, self.grouped)(context.inner())
        text, rows = sql("({})", first.text), first.rows
        for _ in range(self.pick(1, 1, 2)):
            relation = self.relation(context.inner())
            scope = self.scope(relation, context.inner())
            outputs = []
            for it in first.outputs:
                alike = [key.text for key in relation.join_keys() if key.domain is it.domain]
                outputs.append(Column(self.pick(*alike) if alike else self.of_type(scope, it.domain), it.domain))
            operator = self.pick("UNION ALL", "UNION ALL", "UNION", "UNION", "INTERSECT", "EXCEPT")
            text = sql("{}{}", text, optional(f" {operator} {{}}", self.select(outputs, relation)))
            rows += relation.rows
        outputs = [replace(it, matches=it.matches and max(it.matches * 2, rows / 200)) for it in first.outputs]
        query = Query(Node((text,), QUERY), outputs, rows)
        if not first.sorted_by:
            return query
        # Without its optional branches the query would have two ORDER BY clauses, so it is wrapped.
        relation = self.derived(query)
        return Query(self.select(relation.columns, relation), outputs, rows)

    def with_query(self, context: Context) -> Query:
        name = "w" + self.alias()
        named = self.query(Context(depth=context.depth - 1, budget=FEW))
        self.named[name] = named
        body = self.query(replace(context, depth=max(context.depth, 1)))
        del self.named[name]
        pattern = f"WITH {name} AS {self.pick('', '', 'MATERIALIZED ', 'NOT MATERIALIZED ')}({{}}) {{}}"
        return replace(body, text=sql(pattern, named.text, body.text, kind=QUERY))

    def recursive(self, context: Context) -> Query:
        """Walks up or down the tree of owners. Updates can make cycles, so the walk counts its steps or uses UNION."""
        start, step = self.table(schema.OWNERS), self.table(schema.OWNERS)
        self.narrow(start, context)
        step.conditions = [self.condition(Scope(tuple(step.columns)), 1)] if self.chance(0.4) else []
        identifier, parent = step.columns[:2]
        link = sql("{} = walk.c1", identifier.text) if self.chance(0.6) else sql("{} = walk.c0", parent.text)
        step.text = sql(self.pick("walk JOIN {} ON {}", "{} JOIN walk ON {}"), step.text, link)
        operator, depth = "UNION", "walk.c2"
        if self.chance(0.7):
            operator, depth = self.pick("UNION", "UNION ALL"), "walk.c2 + 1"
            step.conditions.append(sql("walk.c2 < {}", self.typed(values.POSITIVE)))
        first = self.select([*start.columns[:2], Column("0", values.COUNT)], start)
        rest = " ORDER BY 1, 2, 3 LIMIT 2" if operator == "UNION ALL" and self.chance(0.2) else ""
        following = self.select([identifier, parent, Column(depth, values.COUNT)], step, rest)
        self.named["walk"] = Query(first, [identifier, parent, Column("", values.COUNT)], FEW)
        body = self.pick(self.plain, self.grouped, self.page)(Context(depth=0, budget=FEW))
        del self.named["walk"]
        return replace(
            body, text=sql(f"WITH RECURSIVE walk AS ({{}} {operator} ({{}})) {{}}", first, following, body.text)
        )

    def expanded(self, context: Context) -> Query:
        """Returns a set-returning function in a select list. The items of one row keep their order."""
        relation = self.table(self.pick(schema.ITEMS, schema.DOCS))
        if self.chance(0.6):
            self.narrow(relation, context)
        scope = Scope(tuple(relation.columns))
        array = self.column(scope, "text[]", "int[]")
        assert array
        calls = [
            Column(sql("unnest({})", array.text), values.TAG if array.type == "text[]" else values.NUMBER),
            Column(sql("generate_series(1, {})", self.typed(values.POSITIVE)), values.POSITIVE),
        ]
        outputs = [relation.columns[0], *self.some(calls, 2)]
        if self.chance(0.3):
            return Query(self.select(outputs, relation), outputs, relation.rows * 2)
        rest = sql(" {}{}", self.order_by(self.sort_keys(relation, scope), relation.identity), self.limit())
        return Query(self.select(outputs, relation, rest), outputs, 10, tuple(range(len(outputs))))

    def search(self, context: Context) -> Query:
        """Returns a nearest-neighbour search. Cosine distances are left out, because rounding decides their ties."""
        relation = self.table(schema.DOCS)
        vector = relation.columns[-1].text
        target: Part = Parameter(values.VECTOR, "vector", self.chance(0.5), 0.02)
        if outer := self.column(Scope(context.outer), "vector"):
            target = outer.text
        elif self.chance(0.1):
            target = sql("(SELECT v FROM docs WHERE id = {} / 5 * 5)", Parameter(values.ID, "int"))
        operator = self.pick("<->", "<->", "<->", "<+>", "<#>")
        distance = sql(f"({{}} {operator} {{}})", vector, target)
        if not context.outer and self.chance(0.25):
            relation = self.join(relation, Context(depth=0, budget=schema.DOCS.rows))
        if not any(it.type == "vector" for it in relation.columns):
            return self.page(context)
        scope = Scope(tuple(relation.columns), context.outer)
        if self.chance(0.6):
            relation.conditions.append(self.condition(scope, 1))
        if not context.outer and self.chance(0.15):
            relation.conditions.append(self.semi_join(relation))
        outputs = self.outputs(relation, scope)
        if operator != "<#>" and self.chance(0.2):
            relation.conditions.append(
                sql(f"{{}} {self.pick('<', '<=')} {{}}", distance, self.typed(RADIUS), kind="bool")
            )
            if self.chance(0.5):
                return Query(self.select(outputs, relation), outputs, FEW)
        keys, identity = [(Column(distance, values.FLOAT), "")], relation.identity
        if self.chance(0.3):
            outputs, identity = [Column(sql("round({} * 1000)::int", distance), values.NUMBER)], []
        elif self.chance(0.15):
            outputs.append(Column(sql("rank() OVER (ORDER BY {})", distance), values.COUNT))
        rest = sql(" {}{}", self.order_by(keys, identity), self.limit())
        return Query(self.select(outputs, relation, rest), outputs, 10, tuple(range(len(outputs))))

    def invalid_count(self, _: Context) -> Query:
        """Returns a query that fails for some values, whatever rows it reads."""
        if self.chance(0.5):
            text = sql("SELECT id FROM owners ORDER BY id LIMIT {}::smallint", Parameter(CAST_LIMIT, "int", nulls=0))
        else:
            text = sql("SELECT ntile({}) OVER (ORDER BY i) FROM generate_series(1, 5) i", Parameter(TILES, "int"))
        return Query(text, [Column("", values.COUNT)], 5, (0,))

    def page_before_failure(self) -> Statement:
        """Returns the first pages of a query that would fail on a row after them."""
        pattern = self.pick(
            "SELECT id * 30000000 FROM items",
            "SELECT id, 100 / (id - 70) FROM items",
            "SELECT id FROM items WHERE 100 / (id - 70) <> 7",
        )
        text = sql(pattern + " ORDER BY id LIMIT 2 OFFSET {}", Parameter(FIRST_PAGES, "int", False))
        return Statement(text, "page_before_failure", (0,), may_stop_early=True)
