"""Random INSERT, UPDATE and DELETE statements with one right outcome.

Each changes few rows, keeps values within their columns' domains, and stores its revision in the rows that it writes.
"""

from . import schema, values
from .expressions import Column, Scope
from .queries import Queries
from .relations import FEW, Context, Relation
from .schema import Field, Table
from .syntax import Node, Parameter, Part, Statement, joined, optional, sql


class Writes(Queries):
    """The grammar of statements that write."""

    def write(self) -> Statement:
        table = self.pick(schema.ITEMS, schema.ITEMS, schema.ITEMS, *schema.TABLES.values())
        form = self.pick(
            self.insert_values, self.insert_values, self.insert_query, self.update, self.update, self.delete
        )
        target = self.table(table, "t0")
        text = form(table, target)
        if self.chance(0.4):
            scope = Scope(tuple(target.columns))
            outputs = joined(sql(f"{{}} AS c{place}", it.text) for place, it in enumerate(self.outputs(target, scope)))
            if self.chance(0.2):
                text = sql("WITH changed AS ({} RETURNING {}) SELECT * FROM changed", text, outputs)
            else:
                text = sql("{}{}", text, optional(" RETURNING {}", outputs))
        return Statement(text, form.__name__, table=table.name, centre=self.centre)

    def revision(self) -> Parameter:
        return Parameter(values.REVISION, "int", needs_cast=False, nulls=0)

    def stored(self, field: Field) -> Part:
        if field.domain is values.INTERVAL:
            return self.interval()
        is_key = field.domain in (values.ID, values.OWNER)
        parameter = Parameter(field.domain, field.domain.type, self.chance(0.15), 0.02 if is_key else 0.08)
        return parameter if is_key else self.value(parameter)

    def assigned(self, field: Field, scope: Scope) -> Part:
        """Returns a new value for a column that is part of no unique key."""
        if self.chance(0.5):
            return self.stored(field)
        if field.domain is values.NUMBER and scope.subqueries and self.chance(0.3):
            value = self.subquery_value(scope)
            return sql("{} % 30", value.node()) if value.type == "int" else sql("({} IS NULL)::int", value.node())
        if field.domain in (values.NUMBER, values.GROUP):
            return sql("{} % " + str(len(field.domain.values)), self.of_type(scope, field.domain))
        if field.domain is values.TEXT:
            return sql("left({}, 4)", self.of_type(scope, field.domain))
        if field.domain is values.BOOL:
            return self.condition(scope, 1)
        if field.domain in (values.DATE, values.TIME, values.FLOAT):
            return self.of_type(scope, field.domain)
        return self.stored(field)

    def free_fields(self, table: Table) -> list[Field]:
        return [it for it in table.fields if it.name not in (*table.key, "u")]

    def assignments(self, table: Table, scope: Scope) -> Node:
        items = []
        for field in self.some(self.free_fields(table), 3):
            if field.name == "n" and self.chance(0.4):
                value: Part = sql(self.pick("t0.n + {}", "t0.n - {}"), self.typed(values.SMALL))
            else:
                value = "DEFAULT" if self.chance(0.05) else self.assigned(field, scope)
            items.append(optional(field.name + " = {}, ", value))
        return sql("{}rev = {}", Node(tuple(items)), self.revision())

    def on_conflict(self, table: Table, target: Relation, fields: list[Field]) -> Part:
        if not table.key or self.chance(0.3):
            return ""
        key = ", ".join(table.key)
        if self.chance(0.3):
            return self.pick(" ON CONFLICT DO NOTHING", f" ON CONFLICT ({key}) DO NOTHING")
        excluded = tuple(Column(f"excluded.{it.name}", it.domain) for it in fields)
        scope = Scope(tuple(target.columns) + excluded * 2)
        condition = optional(" WHERE {}", self.condition(scope, 1)) if self.chance(0.4) else ""
        return sql(f" ON CONFLICT ({key}) DO UPDATE SET {{}}{{}}", self.assignments(table, scope), condition)

    def inserted_fields(self, table: Table) -> list[Field]:
        return [it for it in table.fields if it.name in (*table.key, "k", "v") or it.name != "u" and self.chance(0.6)]

    def insert_values(self, table: Table, target: Relation) -> Node:
        fields, revision = self.inserted_fields(table), self.revision()
        count = self.pick(1, 1, 1, 2, 3)
        # With two unique keys, the order in which several rows are checked would decide which of them are kept.
        if table is schema.ITEMS and count == 1 and self.chance(0.4):
            fields += [it for it in table.fields if it.name == "u"]
        rows = joined(sql("({}, {})", joined(map(self.stored, fields)), revision) for _ in range(count))
        conflict = self.on_conflict(table, target, fields)
        name = table.name + " AS t0"
        return sql(f"INSERT INTO {name} ({', '.join(it.name for it in fields)}, rev) VALUES {{}}{{}}", rows, conflict)

    def insert_query(self, table: Table, target: Relation) -> Node:
        """Copies rows under shifted keys. The keys are distinct, so the order of the rows does not matter."""
        source = self.table(table)
        self.narrow(source, Context())
        scope = Scope(tuple(source.columns))
        source.conditions.append(self.condition(scope, 1))
        fields = self.inserted_fields(table)
        columns = dict(zip(table.fields, source.columns, strict=False))
        outputs = [columns[it].text for it in fields]
        if table.key:
            outputs[0] = sql("{} + {}", outputs[0], self.typed(values.SMALL, 0))
        # The limit keeps a table without a key from doubling again and again.
        order = self.order_by([], source.identity)
        query = sql(
            "SELECT {}, {} FROM {}{} {} LIMIT 8", joined(outputs), self.revision(), source.text, source.where(), order
        )
        names = ", ".join(it.name for it in fields)
        return sql(
            f"INSERT INTO {table.name} AS t0 ({names}, rev) {{}}{{}}", query, self.on_conflict(table, target, fields)
        )

    def chosen_rows(self, table: Table, target: Relation, keyword: str) -> tuple[Part, Scope]:
        """Returns the FROM or USING clause and the WHERE clause of a write, and the scope of its assignments."""
        columns, clause = target.columns, sql("")
        if table.key == ("id",) and self.chance(0.12):
            inner = self.table(table)
            scope = Scope(tuple(inner.columns))
            inner.conditions.append(self.condition(scope, 1))
            rest = sql(" {} LIMIT 3", self.order_by(self.sort_keys(inner, scope), inner.identity))
            target.conditions.append(sql("t0.id IN ({})", self.select(inner.columns[:1], inner, rest)))
        else:
            self.narrow(target, Context())
        if self.chance(0.25):
            # Each row has at most one partner, so the values that it gets are determined.
            other = self.table(schema.OWNERS)
            if self.chance(0.4):
                other = self.totals_by_owner()
            clause = sql(f" {keyword} {{}}", other.text)
            target.conditions += [sql("t0.k = {}", other.columns[0].text), *other.conditions]
            columns = columns + other.columns
        scope = Scope(tuple(columns), subqueries=self.pick(0, 0, 1) if target.rows <= 2 * FEW else 0)
        if self.chance(0.3):
            target.conditions.append(self.pair(scope, self.pick(*target.join_keys())))
        elif self.chance(0.7):
            target.conditions.append(self.condition(scope))
        return sql("{}{}", clause, target.where()), scope

    def totals_by_owner(self) -> Relation:
        alias = self.alias()
        text = f"(SELECT k, count(*) AS c, max(n) AS n FROM {self.pick('docs', 'notes')} GROUP BY k) {alias}"
        columns = [Column(f"{alias}.k", values.OWNER, 1), *(Column(f"{alias}.{it}", values.NUMBER) for it in "cn")]
        return Relation(text, columns, [columns[0].text], 200)

    def update(self, table: Table, target: Relation) -> Node:
        if table.key == ("id",) and self.chance(0.15):
            # Unique columns change in one row at a time: Quiver checks them at the end of a statement.
            field = self.pick(*(it for it in table.fields if it.name in ("id", "u")))
            pattern = f"UPDATE {table.name} t0 SET {field.name} = {{}}, rev = {{}} WHERE t0.id = {{}}"
            return sql(pattern, self.stored(field), self.revision(), self.stored(table.fields[0]))
        rows, scope = self.chosen_rows(table, target, "FROM")
        return sql(f"UPDATE {table.name} t0 SET {{}}{{}}", self.assignments(table, scope), rows)

    def delete(self, table: Table, target: Relation) -> Node:
        rows, _ = self.chosen_rows(table, target, "USING")
        return sql(f"DELETE FROM {table.name} t0{{}}", rows)
