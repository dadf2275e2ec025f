"""Ibis with its PostgreSQL backend: tables from data frames, reflection, and the SQL that it compiles."""

import datetime
import os

import ibis
from ibis import _

connection = ibis.connect(os.environ["DATABASE_URL"])
schema = ibis.schema(
    {"id": "!int64", "shop": "string", "price": "float64", "day": "date", "tags": "array<string>"},
)
rows = [
    (1, "north", 2.0, datetime.date(2024, 1, 5), ["fruit", "red"]),
    (2, "north", 4.0, datetime.date(2024, 1, 20), ["fruit"]),
    (3, "south", 9.0, datetime.date(2024, 2, 1), ["tool"]),
]
sales = connection.create_table("sales", schema=schema)
connection.insert("sales", ibis.memtable(rows, schema=schema))
shops = connection.create_table("shops", ibis.memtable({"shop": ["north", "west"], "city": ["Oslo", "Cork"]}))
assert connection.table("sales").schema() == schema
assert {"sales", "shops"} <= set(connection.list_tables())


def result(table: ibis.Table) -> list[tuple]:
    return [tuple(row.values()) for row in table.order_by(table.columns).to_pyarrow().to_pylist()]


totals = sales.group_by("shop").agg(total=_.price.sum(), median=_.price.median(), dear=_.count(where=_.price > 3))
assert result(totals) == [("north", 6.0, 3.0, 1), ("south", 9.0, 9.0, 1)]
assert result(sales.join(shops, "shop").select("id", "city")) == [(1, "Oslo"), (2, "Oslo")]
assert result(sales.anti_join(shops, "shop").select("id")) == [(3,)]
running = sales.select("id", total=_.price.cumsum(group_by="shop", order_by="day"))
assert result(running) == [(1, 2.0), (2, 6.0), (3, 9.0)]
assert result(sales.select(tag=_.tags.unnest()).tag.value_counts()) == [("fruit", 2), ("red", 1), ("tool", 1)]
assert result(sales.select(first=_.tags.map(lambda tag: tag.upper())[0]).distinct()) == [("FRUIT",), ("TOOL",)]
assert result(sales.select(month=_.day.truncate("M").strftime("%Y-%m")).distinct()) == [("2024-01",), ("2024-02",)]
assert result(shops.select(_.city.re_extract("^(.)", 1), distance=_.shop.levenshtein("forth"))) == [("C", 4), ("O", 1)]
assert sales.sample(0.999999, seed=1).count().execute() == 3
assert ibis.map({"north": "cold"}).get(sales.shop, "warm").name("air").as_table().distinct().count().execute() == 2
assert result(connection.sql("SELECT max(price) AS top FROM sales")) == [(9.0,)]

assert result(connection.create_view("totals", totals)) == result(totals)
connection.drop_view("totals")
shops = connection.create_table("shops", shops.filter(_.city == "Oslo"), overwrite=True)
assert result(shops) == [("north", "Oslo")]
connection.truncate_table("sales")
assert sales.count().execute() == 0
for name in ["sales", "shops"]:
    connection.drop_table(name)
assert not {"sales", "shops", "totals"} & set(connection.list_tables())
