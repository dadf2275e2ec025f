"""Joins that use parameterised index scans or another join order, compared with the same joins planned without the
optional rules. Each runs several times, so that its plan is cached and runs inline where it can."""

import collections
import re
from collections.abc import Iterator

import psycopg
import pytest
from harness import runs

ROWS = """
INSERT INTO items SELECT g, nullif(g % 97, 5), g % 3, timestamptz '2024-01-01' + g * 7 % 5000 * interval '1 minute',
  (g % 400) / 4.0, g % 50 - 25, 'Name ' || g % 700, ARRAY[g % 11, g % 300], jsonb_build_object('n', g % 500), g % 900
FROM generate_series({}, {}) g
"""
SETUP = """
CREATE COLLECTION items (id int PRIMARY KEY, owner bigint, kind int, at timestamptz, price numeric(8,2), weight float8,
  name text, tags int[], meta jsonb, code int) WITH (shards = {shards});
CREATE INDEX ON items (owner, at DESC);
CREATE INDEX ON items (at);
CREATE INDEX ON items (price);
CREATE INDEX ON items (weight);
CREATE INDEX ON items (lower(name));
CREATE INDEX ON items USING gin (tags);
CREATE INDEX ON items USING gin (meta);
CREATE INDEX ON items USING hash (code);
CREATE TABLE asked AS SELECT g AS id, nullif(g * g % 120, 4)::bigint AS n, (g % 9)::text AS t FROM generate_series(31, 40) g;
INSERT INTO asked VALUES (41, 5000000000, 'x'), (42, -5000000000, NULL);
CREATE TABLE owners AS SELECT g AS id, g % 7 AS region FROM generate_series(0, 99) g;
CREATE TABLE regions AS SELECT g AS id, 'region ' || g AS name FROM generate_series(0, 5) g
"""
# An index answers each of these once the row of `a` is known.
INDEXED = [
    "i.id = a.n",
    "i.id = a.n AND i.kind <> a.id %% 3",
    "i.id = a.n / 2.0",
    "i.id BETWEEN a.n - 2 AND a.n + 2",
    "i.id > a.n - 2.5 AND i.id < a.n + 0.5",
    "i.id = a.n OR i.code = a.id",
    "i.id IN (a.n, a.id, 17)",
    "i.id = ANY (ARRAY[a.n, a.n + 1, NULL])",
    "i.price = a.n",
    "i.weight = a.n * -0.0::float8 AND i.id < 400",
    (
        "i.at >= timestamptz '2024-01-01' + a.id * interval '1 hour'"
        " AND i.at < timestamptz '2024-01-01 00:03' + a.id * interval '1 hour'"
    ),
    "i.owner = a.n AND i.at > timestamptz '2024-01-04' + a.id * interval '1 minute'",
    "(i.owner, i.at) > (a.id, timestamptz '2024-01-04') AND i.owner <= a.id",
    "lower(i.name) = 'name ' || a.n",
    "i.tags @> ARRAY[a.id + 20]",
    "a.id + 20 = ANY (i.tags)",
    "i.meta @> jsonb_build_object('n', a.n)",
    "i.code = a.n",
]
CONDITIONS = [
    *INDEXED,
    "i.owner = a.n",
    "a.t <> 'x' AND i.id BETWEEN a.t::int AND 9",
    "i.kind = a.id - 31 AND i.id < 50",
]
FORMS = [
    "SELECT a.id, i.id, i.name FROM asked a JOIN items i ON {on} WHERE a.id > %(n)s",
    "SELECT a.id, i.id FROM (SELECT * FROM asked WHERE id > %(n)s) a LEFT JOIN items i ON ({on}) AND i.kind < 2",
    "SELECT a.id FROM asked a WHERE a.id > %(n)s AND EXISTS (SELECT FROM items i WHERE ({on}) AND i.kind = 1)",
    "SELECT a.id FROM asked a WHERE a.id > %(n)s AND NOT EXISTS (SELECT FROM items i WHERE {on})",
    "SELECT a.id FROM asked a WHERE a.id = %(n)s OR EXISTS (SELECT FROM items i WHERE {on})",
    "SELECT i.id FROM items i WHERE EXISTS (SELECT FROM asked a WHERE ({on}) AND a.id > %(n)s)",
]
OTHERS = [
    # The outer side is larger than estimated, so a hash join takes over from the loop.
    "SELECT count(*), sum(i.id) FROM generate_series(%(n)s::int, 3000) g JOIN items i ON i.id = g",
    "SELECT count(*), count(i.id) FROM generate_series(%(n)s::int, 90000) g LEFT JOIN items i ON i.id = g",
    "SELECT count(*) FROM items WHERE id IN (SELECT g / 2 FROM generate_series(%(n)s::int, 70000) g)",
    "SELECT count(*) FROM (SELECT FROM generate_series(%(n)s::int, 3000) g JOIN items i ON i.id = g LIMIT 2000) x",
    "SELECT g FROM generate_series(0, %(n)s::int) g WHERE NOT EXISTS (SELECT FROM items WHERE owner = g AND code = g - 1)",
    # Most pairs match, so a nested loop over all of them takes over.
    "SELECT count(*), count(i.id) FROM generate_series(%(n)s::int, 130) g LEFT JOIN items i ON i.id > g",
    # The keys pass through an aggregate or a union.
    "SELECT a.id, (SELECT count(*) FROM items WHERE owner = a.n) FROM asked a WHERE a.id > %(n)s",
    "SELECT a.id, (SELECT sum(price) FROM items WHERE kind = a.n %% 4 AND code = a.id) FROM asked a WHERE a.id > %(n)s",
    "SELECT a.id, x.total FROM asked a JOIN (SELECT kind, sum(id) total FROM items GROUP BY 1) x ON kind = a.n - %(n)s",
    "SELECT a.id, x.id FROM asked a JOIN (SELECT id FROM items UNION ALL SELECT code FROM items) x ON x.id = a.n + %(n)s",
    # Another order is cheaper than the written one.
    (
        "SELECT i.id, j.id, r.name FROM items i JOIN items j ON j.code = i.id JOIN owners o ON o.id = i.owner"
        " JOIN regions r ON r.id = o.region JOIN asked a ON a.n = i.id WHERE a.id > %(n)s"
    ),
    (
        "SELECT i.id, o.id, r.name FROM items i LEFT JOIN owners o ON o.id = i.owner LEFT JOIN regions r ON r.id = o.region"
        " JOIN asked a ON a.n = i.id AND coalesce(r.id, 0) <= a.id WHERE a.id > %(n)s"
    ),
    (
        "SELECT i.id FROM (SELECT * FROM items i WHERE NOT EXISTS (SELECT FROM items j WHERE j.code = i.id + 800)) i"
        " JOIN asked a ON a.n = i.id WHERE a.id > %(n)s"
    ),
    (
        "WITH RECURSIVE w(id, n) AS (SELECT %(n)s::int, 0 UNION SELECT CASE WHEN i.id = w.id THEN i.code ELSE i.id END, n + 1"
        " FROM w JOIN items i ON i.id = w.id OR i.code = w.id WHERE n < 3) SELECT * FROM w"
    ),
]


@pytest.fixture(params=[1, 3])
def connection(server, request) -> Iterator[psycopg.Connection]:
    """The items lie in segments, in memory and in the open transaction, and some are deleted."""
    with psycopg.connect(server.url(), autocommit=True) as connection:
        connection.execute(SETUP.format(shards=request.param))
        connection.execute(ROWS.format(1, 2400))
        connection.execute("VACUUM items")
        connection.execute(ROWS.format(2401, 2600))
        connection.execute("UPDATE items SET kind = 2 WHERE id % 50 = 1; DELETE FROM items WHERE id % 40 = 9")
        with connection.transaction(force_rollback=True):
            connection.execute(ROWS.format(2601, 2620) + "; DELETE FROM items WHERE id IN (16, 2401)")
            yield connection
        connection.execute("DROP TABLE items, asked, owners, regions")


@pytest.mark.slow
@pytest.mark.parametrize("connection", runs.sized([3], [1, 3]), indirect=True)
def test_answers_do_not_depend_on_the_join_method(connection: psycopg.Connection) -> None:
    queries = [form.format(on=on) for form in FORMS for on in CONDITIONS] + OTHERS
    numbers = runs.sized([36], [36, 40, 1])
    connection.execute("SET quiver.enable_optional_rules = off")
    expected = {(query, n): connection.execute(query, {"n": n}).fetchall() for query in queries for n in numbers}
    connection.execute("RESET quiver.enable_optional_rules")
    for (query, n), rows in expected.items():
        found = connection.execute(query, {"n": n}, prepare=True).fetchall()
        assert collections.Counter(found) == collections.Counter(rows), (query, n)


@pytest.mark.slow(share=2)
def test_stacked_projections_do_not_multiply_the_plan(connection: psycopg.Connection) -> None:
    query = "SELECT id, code AS x FROM items"
    for _ in range(12):
        step = "CASE WHEN q.x > i.kind THEN q.x - i.kind WHEN q.x < 0 THEN 0 ELSE q.x + 1 END"
        query = f"SELECT q.id, {step} AS x FROM ({query}) q JOIN items i ON i.id = q.id"
    plan = connection.execute(f"EXPLAIN VERBOSE SELECT sum(x) FROM ({query}) q JOIN owners o ON o.id = q.id").fetchall()
    assert max(len(line) for (line,) in plan) < 5000


def rows_read(connection: psycopg.Connection, statement: str) -> int:
    """The rows that the scans of `items` have returned."""
    plan = "\n".join(line for (line,) in connection.execute(f"EXPLAIN ANALYZE {statement}"))
    assert "IndexJoin" in plan, plan
    return sum(map(int, re.findall(r"CollectionScan: items .*rows=(\d+)", plan)))


@pytest.mark.slow
def test_few_rows_are_read(connection: psycopg.Connection) -> None:
    statements = [f"SELECT * FROM asked a JOIN items i ON {on} WHERE a.id < 34".replace("%%", "%") for on in INDEXED]
    statements += [
        "SELECT * FROM items WHERE (owner, at) IN (SELECT owner, at FROM items WHERE id <= 20)",
        "SELECT * FROM items i JOIN items j ON j.id = i.code JOIN asked a ON a.n = i.id",
        "SELECT * FROM generate_series(1, 5000) g JOIN items ON id BETWEEN g AND g + 1 LIMIT 5",
    ]
    read = {statement: rows_read(connection, statement) for statement in statements}
    # Rows in memory have no hash or gin entries at first, so each outer row has all of them as candidates.
    assert {statement: rows for statement, rows in read.items() if not 0 < rows < 1000} == {}
    for statement in [
        "DELETE FROM items USING unnest('{7, 8, 700}'::bigint[]) x(id) WHERE items.id = x.id",
        "UPDATE items SET name = x.t FROM unnest('{1, 2}'::int[], '{a, b}'::text[]) x(id, t) WHERE items.id = x.id",
        "SELECT i.name FROM asked a JOIN items i USING (id) ORDER BY i.name",
        "SELECT rank() OVER (ORDER BY name) FROM items WHERE id IN (SELECT id FROM asked)",
    ]:
        assert "IndexJoin" in str(connection.execute(f"EXPLAIN {statement}").fetchall()), statement


@pytest.mark.slow(share=4)
@pytest.mark.parametrize("few", ["generate_series(1, 10)", "unnest(ARRAY[1, 2, 3])"])
def test_a_function_with_few_rows_is_the_build_side(connection: psycopg.Connection, few: str) -> None:
    statement = f"SELECT count(*) FROM items JOIN {few} x(k) ON length(name) = k"
    lines = [line for (line,) in connection.execute(f"EXPLAIN {statement}")]
    assert "CollectionScan" in lines[-1], lines


@pytest.mark.slow(share=2)
def test_a_page_in_the_order_of_the_join_key_uses_both_primary_keys(connection: psycopg.Connection) -> None:
    connection.execute("CREATE TABLE wide (id bigint PRIMARY KEY); INSERT INTO wide SELECT generate_series(1, 30000)")
    ids = sorted((row[0] for row in connection.execute("SELECT id FROM items")), reverse=True)
    page = "SELECT w.id, i.kind FROM wide w JOIN items i USING (id) {} ORDER BY w.id DESC LIMIT 20"
    plan = "\n".join(row[0] for row in connection.execute("EXPLAIN VERBOSE " + page.format("")))
    assert "HashJoin" not in plan and "in order of=items_pkey" in plan, plan
    for below in [30000, 2000, 7, 2410, 0, 30000] * 2:
        rows = connection.execute(page.format("WHERE w.id < %s"), [below], prepare=True)
        assert [row[0] for row in rows] == [key for key in ids if key < below][:20]


@pytest.mark.slow(share=2)
@pytest.mark.parametrize("deferral", ["", "DEFERRABLE INITIALLY DEFERRED"])
def test_a_key_with_many_deleted_versions(admin: psycopg.Connection, deferral: str) -> None:
    admin.execute(f"CREATE TABLE counters (id int PRIMARY KEY {deferral}, n int)")
    admin.execute("INSERT INTO counters SELECT g, 0 FROM generate_series(1, 5000) g")
    join = "SELECT c.n FROM unnest(%s::int[]) x(id) JOIN counters c USING (id) ORDER BY 1"
    assert "IndexJoin" in str(admin.execute("EXPLAIN " + join % "'{7}'").fetchall())
    for n in range(1, 50):
        admin.execute("UPDATE counters SET n = n + 1 WHERE id = 7")
        assert admin.execute(join, [[7, 8]]).fetchall() == [(0,), (n,)]
    with admin.transaction():
        if deferral:
            admin.execute("INSERT INTO counters VALUES (7, 100)")
            assert admin.execute(join, [[7]]).fetchall() == [(49,), (100,)]
        admin.execute("DELETE FROM counters WHERE id = 7")
        assert admin.execute(join, [[7]]).fetchall() == []
    admin.execute("DROP TABLE counters")


@pytest.mark.parametrize(
    ("statement", "has", "lacks"),
    [
        ("SELECT a.g FROM plans a LEFT JOIN plans b ON b.id = a.g", "CollectionScan", "Join"),
        ("SELECT count(*) FROM plans, {seen} WHERE g = ANY(ids)", "LateralApply", "Join"),
        ("SELECT id FROM plans, {seen} WHERE id <> ALL(ids) ORDER BY v <-> '[1,1]' LIMIT 3", "VectorTopK", "Lateral"),
        ("SELECT id FROM plans, {seen} WHERE g <> ALL(ids) ORDER BY id LIMIT 3", "in order of", "Lateral"),
        ("SELECT count(*) FROM plans p, of_group(p.id) WHERE p.id < 9", "Join", "user_function"),
    ],
)
def test_joins_are_avoided_only_where_that_helps(admin: psycopg.Connection, statement, has, lacks) -> None:
    with admin.transaction(force_rollback=True):
        admin.execute("""
            CREATE TABLE plans (id int PRIMARY KEY, g int, v vector(2));
            INSERT INTO plans SELECT i, i % 50, ARRAY[i, i % 7] FROM generate_series(1, 4000) i;
            CREATE INDEX ON plans USING hnsw (v vector_l2_ops);
            CREATE FUNCTION of_group(n int) RETURNS SETOF int STABLE LANGUAGE sql AS 'SELECT id FROM plans WHERE g = n'
        """)
        statement = statement.format(seen="(SELECT array_agg(id) AS ids FROM plans WHERE id < 9) c")
        plan = "\n".join(row[0] for row in admin.execute(f"EXPLAIN {statement}"))
    assert has in plan and lacks not in plan, plan
