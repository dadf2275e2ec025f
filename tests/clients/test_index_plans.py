"""Queries that ordered indexes serve, against the same rows in a table without any index: pages, the first rows of groups, lateral joins, joins
below a limit. Each runs with several values, so that its plan is kept; rows lie in segments, in memory and in the transaction."""

import random
from collections.abc import Iterator

import psycopg
import pytest
from harness import runs

COLUMNS = "id int NOT NULL, a int, b text, c numeric(8,2) NOT NULL, d bool, e bigint"
INDEXES = ["(a, e DESC)", "(b, a)", "(c, id)", "(e)", "(lower(b), (e + 1))", "(c DESC, e) WHERE d", "(d, a, id)"]
TEXTS = ["", "x", "X", *(f"https://example.com/{end}" for end in ["", "a", "ab", "b", "é"])]
# Keys of an index are cut before these differ.
LONG = ["y" * 600 + end for end in "ab"]
CONDITIONS = [
    "true",
    "d",
    "NOT d",
    "a = %(a)s",
    "a IS NULL",
    "a IN (%(a)s, 3, 3, NULL, 17)",
    "a = ANY (%(list)s) AND e >= %(e)s",
    "a = %(a)s AND e < %(e)s AND e <= 300",
    "a > %(a)s AND id %% 3 = 0",
    "b = %(b)s",
    "b > %(b)s",
    "b IN (%(b)s, 'x') AND a <= %(a)s",
    "b LIKE 'https://example.com/a%%'",
    "lower(b) = %(b)s",
    "e IS NOT NULL",
    "(c, id) > (%(a)s, %(e)s)",
    "(d, a, id) <= (true, %(a)s, %(e)s)",
    "(e = %(e)s OR id = %(a)s)",
    "(e < 20 OR e > %(e)s OR e IS NULL)",
    "d AND c < %(a)s",
]
ORDERS = [["a", "e"], ["b", "a"], ["c", "id"], ["e"], ["lower(b)", "e + 1"], ["c", "e"], ["d", "a"], ["a", "id"]]
# Rows that tie are not told apart, or are sorted by id.
FORMS = [
    "SELECT {keys} FROM {t} WHERE {where} ORDER BY {order} LIMIT {k} OFFSET 2",
    "SELECT id FROM {t} WHERE {where} ORDER BY {last_order}, id LIMIT {k}",
    "SELECT count(*) FROM (SELECT FROM {t} WHERE {where} LIMIT {k}) x",
    "SELECT count(*), sum(id) FROM {t} WHERE {where}",
    "SELECT min(e), max(b), max(e) FROM {t} WHERE {where}",
    "SELECT DISTINCT ON ({first}) {keys} FROM {t} WHERE {where} ORDER BY {order}",
    "SELECT DISTINCT ON ({first}) id FROM {t} WHERE {where} ORDER BY {order}, id LIMIT {k}",
    "SELECT DISTINCT {keys} FROM {t} WHERE {where} ORDER BY {order} LIMIT {k}",
    "SELECT {keys}, count(*) FROM {t} WHERE {where} GROUP BY {keys} ORDER BY {order} LIMIT {k}",
    "SELECT {first}, {extreme}({last}) FROM {t} WHERE {where} GROUP BY 1 ORDER BY 1",
    "SELECT n, (SELECT {extreme}(e) FROM {t} WHERE a = n AND {where}) FROM numbers ORDER BY n",
    "SELECT n FROM numbers WHERE NOT EXISTS (SELECT FROM {t} WHERE a = n AND {where}) ORDER BY n",
    "SELECT n, x.* FROM numbers, LATERAL (SELECT e FROM {t} WHERE a = n AND {where} ORDER BY e {way} LIMIT 2) x ORDER BY 1, 2",
    "SELECT n, (SELECT id FROM {t} WHERE a = n AND e < n * 20 AND {where} ORDER BY e {way}, id LIMIT 1) FROM numbers ORDER BY n",
    "SELECT id, n FROM {t} JOIN numbers ON n = e %% 100 WHERE {where} ORDER BY {order}, id LIMIT {k}",
    "SELECT id, n FROM {t} JOIN numbers ON n / 3 = a WHERE {where} ORDER BY id {way}, n LIMIT {k}",
    "SELECT id, count(n) FROM {t} LEFT JOIN numbers ON n / 3 = a WHERE {where} GROUP BY id ORDER BY id {way} LIMIT {k}",
    "SELECT id FROM numbers JOIN {t} ON a = n AND e %% 9 = n WHERE {where} ORDER BY id",
    "SELECT id, lag(id) OVER (ORDER BY {order}, id) FROM {t} WHERE {where} ORDER BY {order}, id LIMIT {k}",
    "SELECT {keys} FROM {t} WHERE {where} ORDER BY {order} LIMIT {k} OFFSET %(a)s",
    "SELECT {keys}, sum(id) OVER (ORDER BY {order}) FROM {t} WHERE {where} ORDER BY {order} LIMIT {k}",
    "SELECT id FROM (SELECT id, rank() OVER (ORDER BY {order}) r FROM {t} WHERE {where}) x WHERE r <= %(a)s ORDER BY id",
    "SELECT id FROM (SELECT id, row_number() OVER (PARTITION BY {first} ORDER BY {last_order}, id) r FROM {t} WHERE {where}) x WHERE r < 3 ORDER BY id",
    "SELECT id FROM {t} WHERE a IN (SELECT n FROM numbers WHERE n = %(a)s OR n = 2) AND {where} ORDER BY e {way}, id LIMIT {k}",
    "SELECT x.id FROM (SELECT * FROM {t} WHERE {where}) x JOIN {t} y ON y.e = x.id ORDER BY x.id {way} LIMIT {k}",
    "SELECT count(*) FROM (SELECT FROM {t} JOIN numbers ON n = e WHERE {where} LIMIT {k}) x",
    "SELECT n, ARRAY(SELECT e FROM {t} WHERE a = n AND {where} ORDER BY e {way} LIMIT 3) FROM numbers ORDER BY n",
]


def queries(dice: random.Random) -> Iterator[str]:
    """One of each form, with `{t}` for the table."""

    def way() -> str:
        return dice.choice(["ASC", "DESC"]) + dice.choice(["", "", " NULLS FIRST", " NULLS LAST"])

    for form in FORMS:
        keys = dice.choice(ORDERS)
        order = [f"{key} {way()}" for key in keys]
        yield form.format(
            t="{t}",
            keys=", ".join(keys),
            first=keys[0],
            last=keys[-1],
            order=", ".join(order),
            last_order=order[-1],
            way=way(),
            where=dice.choice(["true", *dice.choices(CONDITIONS, k=3)]),
            extreme=dice.choice(["min", "max"]),
            k=dice.choice([1, 4, 30]),
        )


def check(connection: psycopg.Connection, dice: random.Random) -> None:
    for query in queries(dice):
        for _ in range(3):
            values = {
                "a": dice.randrange(20),
                "b": dice.choice(TEXTS + LONG),
                "e": dice.randrange(400),
                "list": dice.sample(range(22), dice.randint(1, 4)),
            }
            found = connection.execute(query.format(t="indexed"), values, prepare=True).fetchall()
            assert found == connection.execute(query.format(t="plain"), values).fetchall(), (query, values)


def change(connection: psycopg.Connection, dice: random.Random, ids: range) -> None:
    """Adds rows with these ids, changes some others and deletes some."""

    def or_null(value: object) -> object:
        return None if dice.random() < 0.1 else value

    texts = TEXTS + (LONG if dice.random() < 0.2 else [])
    rows = [
        (
            number,
            or_null(dice.randrange(20)),
            or_null(dice.choice(texts)),
            dice.randrange(-10, 50) / 2,
            or_null(dice.random() < 0.3),
            or_null(dice.randrange(-5, 400)),
        )
        for number in ids
    ]
    changed, gone = dice.randrange(40), dice.randrange(20)
    for table in ["indexed", "plain"]:
        with connection.cursor().copy(f"COPY {table} FROM STDIN") as copy:
            for row in rows:
                copy.write_row(row)
        connection.execute(f"UPDATE {table} SET e = 399 - e, d = NOT d WHERE id % 40 = {changed}")
        connection.execute(f"DELETE FROM {table} WHERE a = {gone}")


@pytest.mark.slow
@pytest.mark.parametrize("shards", runs.sized([3], [1, 3]))
def test_indexes_change_no_answer(server, shards: int) -> None:
    dice = random.Random(f"{runs.SEED} {shards}")
    with psycopg.connect(server.url(), autocommit=True) as connection:
        connection.execute(f"CREATE COLLECTION indexed ({COLUMNS}, PRIMARY KEY (id)) WITH (shards = {shards})")
        connection.execute(f"CREATE TABLE plain ({COLUMNS})")
        connection.execute("CREATE TABLE numbers AS SELECT nullif(g, 5)::bigint AS n FROM generate_series(0, 22) g")
        change(connection, dice, range(3000))
        connection.execute("VACUUM")
        for index in INDEXES:
            connection.execute(f"CREATE INDEX ON indexed {index}")
        check(connection, dice)
        change(connection, dice, range(3000, 5000))
        connection.execute("VACUUM")
        change(connection, dice, range(5000, 5300))
        check(connection, dice)
        with connection.transaction():
            change(connection, dice, range(6000, 6200))
            with connection.transaction(force_rollback=True):
                change(connection, dice, range(7000, 7200))
                check(connection, dice)
            check(connection, dice)


@pytest.mark.slow
def test_few_rows_are_read_and_the_plan_says_so_briefly(server) -> None:
    with psycopg.connect(server.url(), autocommit=True) as connection:
        connection.execute(
            """
            CREATE TABLE pages (id int PRIMARY KEY, site text, url text, rank int, is_new bool, price numeric);
            INSERT INTO pages SELECT g, 'site number ' || g % 10, 'https://example.com/' || md5(g::text),
              CASE WHEN g % 3 > 0 THEN g END, g > 19000, g % 10 FROM generate_series(1, 20000) g;
            CREATE INDEX by_site ON pages (site, id);
            CREATE INDEX by_url ON pages (upper(url));
            CREATE INDEX by_rank ON pages (rank);
            CREATE INDEX by_price ON pages (price);
            CREATE INDEX new_ones ON pages (url) WHERE is_new
            """
        )
        connection.execute("VACUUM")
        for query, index in [
            ("* FROM pages WHERE site = 'site number 3' ORDER BY id DESC LIMIT 10", "by_site backward"),
            ("* FROM pages WHERE site IN ('site number 3', 'site number 4') ORDER BY id LIMIT 10", "by_site"),
            ("* FROM pages WHERE (site, id) > ('site number 3', 19980) ORDER BY site, id LIMIT 10", "by_site"),
            ("DISTINCT ON (site) * FROM pages ORDER BY site, id DESC", "by_site backward"),
            ("DISTINCT price FROM pages", "by_price"),
            ("site, min(id) FROM pages GROUP BY site", "by_site"),
            ("* FROM pages ORDER BY upper(url) LIMIT 10", "by_url"),
            ("* FROM pages ORDER BY rank DESC LIMIT 10", "by_rank backward"),
            ("* FROM pages ORDER BY rank DESC NULLS LAST LIMIT 10", "by_rank backward"),
            ("* FROM pages WHERE is_new ORDER BY url LIMIT 10", "new_ones"),
        ]:
            plan = [line for (line,) in connection.execute(f"EXPLAIN ANALYZE SELECT {query}")]
            [scan] = [line for line in plan if "CollectionScan" in line]
            assert scan.endswith(" rows=10)") and f"in order of={index}  (" in scan, plan
            assert max(map(len, plan)) <= 100, plan
        for query in [
            "id FROM (SELECT id, rank() OVER (PARTITION BY site ORDER BY id) n FROM pages) x WHERE n <= 3",
            "id FROM (VALUES ('site number 3')) s (s), LATERAL (SELECT id FROM pages WHERE site = s ORDER BY id LIMIT 2) x",
        ]:
            plan = [line for (line,) in connection.execute(f"EXPLAIN SELECT {query}")]
            assert any("in order of=by_site" in line for line in plan), plan
