"""A statement keeps its generic plans although its limits change, or its parameters form long lists."""

import uuid

import psycopg
import pytest

DIMENSIONS = 70
NEAREST = "SELECT id FROM docs ORDER BY v <-> $1"


@pytest.fixture
def docs(admin):
    admin.execute(f"""CREATE TABLE docs (id int PRIMARY KEY, name varchar(20), key uuid, v vector({DIMENSIONS}));
        INSERT INTO docs SELECT g, 'n' || g, lpad(to_hex(g), 32, '0')::uuid, array_fill(g, ARRAY[{DIMENSIONS}])
        FROM generate_series(1, 300) g""")
    yield admin
    admin.execute("DEALLOCATE ALL; DROP TABLE docs")


def run(db, *values):
    arguments = ", ".join("NULL" if value is None else f"'{value}'" for value in values)
    return [row[0] for row in db.execute(f"EXECUTE s({arguments})")]


def generic_and_custom(db):
    return db.execute("SELECT generic_plans, custom_plans FROM pg_prepared_statements WHERE name = 's'").fetchone()


def parameters(count, first=1, cast=""):
    return ", ".join(f"${number}{cast}" for number in range(first, first + count))


def test_a_search_keeps_a_plan_for_each_limit_and_offset(docs):
    docs.execute(f"PREPARE s(vector, int, int) AS {NEAREST} LIMIT $2 OFFSET $3")
    for limit, offset in [(4, 0), (20, 0), (4, 4)] * 4:
        assert run(docs, [0] * DIMENSIONS, limit, offset) == list(range(offset + 1, offset + limit + 1))
    # The first execution gets a custom plan. The second, third and fourth build the generic ones.
    assert generic_and_custom(docs) == (9, 3)


def test_a_new_limit_replaces_the_least_recently_used_plan(docs):
    docs.execute(f"PREPARE s(vector, int) AS {NEAREST} LIMIT $2")
    for limit in [1, *range(1, 17), 1, 17]:
        assert run(docs, [0] * DIMENSIONS, limit) == list(range(1, limit + 1))
    assert generic_and_custom(docs) == (2, 17)
    for limit, counts in [(1, (3, 17)), (17, (4, 17)), (2, (4, 18))]:
        assert run(docs, [0] * DIMENSIONS, limit) == list(range(1, limit + 1))
        assert generic_and_custom(docs) == counts


def test_distant_pages_keep_their_plans(docs):
    docs.execute("PREPARE s(int) AS SELECT id FROM docs ORDER BY id LIMIT 2 OFFSET $1")
    for offset in [0, 290] * 4:
        assert run(docs, offset) == [offset + 1, offset + 2]
    assert generic_and_custom(docs) == (6, 2)


@pytest.mark.parametrize(
    "query",
    [
        "SELECT id FROM docs ORDER BY v <-> ARRAY[{}]::vector LIMIT 1",
        "SELECT id FROM docs ORDER BY v <-> ARRAY[{}]::real[]::vector LIMIT 1",
        f"""SELECT id FROM (VALUES (CAST(ARRAY[{{}}] AS vector({DIMENSIONS})))) q (wanted)
        JOIN LATERAL (SELECT id FROM docs ORDER BY v <-> wanted LIMIT 1) found ON true""",
    ],
)
def test_a_vector_of_parameters_has_one_slot(docs, query):
    docs.execute(f"PREPARE s({', '.join(['float8'] * DIMENSIONS)}) AS {query.format(parameters(DIMENSIONS))}")
    for near in [7, 100, 250]:
        assert run(docs, *[near + 0.25] * DIMENSIONS) == [near]
    assert generic_and_custom(docs) == (2, 1)


def test_two_vectors_of_parameters_are_one_only_while_they_are_equal(docs):
    bounded, ranked = (f"v <-> ARRAY[{parameters(DIMENSIONS, at, '::float8')}]::vector" for at in (1, DIMENSIONS + 1))
    docs.execute(f"PREPARE s AS SELECT id FROM docs WHERE {bounded} < 10 ORDER BY {ranked} LIMIT 1")
    for center, near, found in [(5, 5, 5), (9, 9, 9), (9, 50, 10), (20, 20, 20)]:
        assert run(docs, *[center] * DIMENSIONS, *[near] * DIMENSIONS) == [found]
    assert generic_and_custom(docs) == (3, 1)


@pytest.mark.parametrize(
    ("column", "declared", "value"),
    [
        ("id", "int", int),
        ("id", "smallint", int),
        ("id", "bigint", int),
        ("name", "varchar", "n{}".format),
        ("key", "uuid", lambda number: uuid.UUID(int=number)),
    ],
)
def test_a_list_of_keys_has_one_slot(docs, column, declared, value):
    docs.execute(f"""PREPARE s({", ".join([declared] * 70)}) AS
        SELECT id FROM docs WHERE {column} IN ({parameters(70)}) ORDER BY id""")
    for first in [1, 100, 280]:
        keys = range(first, first + 69)
        assert run(docs, None, *map(value, keys)) == [key for key in keys if key <= 300]
    assert generic_and_custom(docs) == (2, 1)


def test_not_in_a_list_with_a_null_finds_nothing(docs):
    docs.execute(f"PREPARE s AS SELECT count(*) FROM docs WHERE id NOT IN (300, {parameters(70)})")
    for last, count in [(70, 229), (1, 230), (None, 0)]:
        assert run(docs, *range(1, 70), last) == [count]
    assert generic_and_custom(docs) == (2, 1)


def cached_texts(db, start):
    cached = db.execute("SELECT statement FROM quiver.plan_cache WHERE pid = pg_backend_pid()")
    return [text for (text,) in cached if text.startswith(start)]


@pytest.mark.parametrize(
    ("column", "item"), [("key", "'{:032x}'::uuid"), ("name", "'n{}'::VARCHAR"), ("id", "{}::INTEGER")]
)
def test_lists_of_cast_literals_share_a_plan_at_any_length(docs, column, item):
    # The alias tells these statements from those of other tests, which stay in the session's cache.
    start = f"SELECT count(*) AS listed FROM docs WHERE {column} "
    for count in [40, 50, 600]:
        items = ", ".join(map(item.format, range(1, count + 1)))
        assert docs.execute(f"{start}IN ({items})").fetchone() == (min(count, 300),)
        assert docs.execute(f"{start}NOT IN ({items})").fetchone() == (max(300 - count, 0),)
    assert sorted(cached_texts(docs, start)) == [start + "<> ALL ($1)", start + "= ANY ($1)"]


@pytest.mark.parametrize(
    ("column", "item", "last", "sqlstate"),
    [
        ("key", "'{:032x}'::uuid", "'x'::uuid", "22P02"),
        ("name", "'{:032x}'::uuid", f"'{0:032x}'::uuid", "42883"),
        ("id", "{}::int", "3000000000::int", "22003"),
    ],
)
def test_a_list_of_cast_literals_keeps_its_errors(docs, column, item, last, sqlstate):
    for count in [40, 50, 60]:
        with pytest.raises(psycopg.Error) as raised:
            docs.execute(f"SELECT id FROM docs WHERE {column} IN ({', '.join(map(item.format, range(count)))}, {last})")
        assert raised.value.sqlstate == sqlstate


def branches(form):
    return " ".join(form.format(param=f"${at + 1}", at=at) for at in range(70))


@pytest.mark.parametrize(
    ("query", "counts"),
    [
        (f"WHERE id IN ({parameters(70)}) ORDER BY CASE {branches('WHEN id = {param} THEN {at}')} END", (2, 1)),
        (f"JOIN (VALUES (0, 0) {branches(', ({param}, {at})')}) v (id, place) USING (id) ORDER BY place", (2, 1)),
        # A custom plan has a look-up table for this form.
        (f"WHERE id IN ({parameters(70)}) ORDER BY CASE id {branches('WHEN {param} THEN {at}')} END", (0, 3)),
    ],
    ids=["conditions", "values", "operand"],
)
def test_many_parameters_need_a_custom_plan_only_if_it_is_faster(docs, query, counts):
    docs.execute(f"PREPARE s({', '.join(['int'] * 70)}) AS SELECT id FROM docs {query}")
    for first in [70, 150, 300]:
        keys = list(range(first, first - 70, -1))
        assert run(docs, *keys) == keys
    assert generic_and_custom(docs) == counts


def test_an_update_of_many_rows_by_case_keeps_its_plan(docs):
    cases = " ".join(f"WHEN id = ${at} THEN ${at + 70}" for at in range(1, 71))
    docs.execute(f"""PREPARE s({", ".join(["int"] * 70 + ["text"] * 70)}) AS
        UPDATE docs SET name = CASE {cases} END WHERE id IN ({parameters(70)}) RETURNING name""")
    for first in [1, 100, 200]:
        keys = range(first, first + 70)
        names = [f"m{key:03}" for key in keys]
        assert sorted(run(docs, *keys, *names)) == names
    assert generic_and_custom(docs) == (2, 1)


def test_inserts_of_any_number_of_rows_keep_their_results_and_errors(docs):
    start = "INSERT INTO docs (id, name) VALUES "
    for first, count in zip(range(1000, 1090, 10), [1, 2, 3] * 3, strict=True):
        keys = range(first, first + count)
        rows = ", ".join(f"({key}, 'm{key}')" for key in keys)
        assert docs.execute(f"{start}{rows} RETURNING name").fetchall() == [(f"m{key}",) for key in keys]
    assert start + "($1, $2), ($3, $4) RETURNING name" in cached_texts(docs, start)
    for key in [2000, 2001, 2002]:
        with pytest.raises(psycopg.errors.StringDataRightTruncation):
            docs.execute(f"{start}({key}, '{key:021}')")


@pytest.mark.parametrize("choice", ["CASE WHEN $1 = '{}' THEN id END", "CASE $1 WHEN '{}' THEN id END"])
def test_each_chosen_order_keeps_its_plan(docs, choice):
    keys = f"{choice.format('up')}, {choice.format('down')} DESC, name"
    docs.execute(f"PREPARE s(text, int) AS SELECT id FROM docs WHERE id > $2 ORDER BY {keys} LIMIT 2")
    for after in [10, 20, 30]:
        assert run(docs, "up", after) == [after + 1, after + 2]
        assert run(docs, "down", after) == [300, 299]
        assert run(docs, None, after) == [100, 101]
    # The first execution gets a custom plan. The second, third and fourth build the generic ones.
    assert generic_and_custom(docs) == (6, 3)


@pytest.mark.parametrize("kind", ["vector", "halfvec"])
def test_a_long_vector_gets_a_generic_plan_at_once(docs, kind):
    docs.execute(f"""CREATE TEMP TABLE wide AS SELECT id, array_fill(id, ARRAY[600])::{kind}(600) AS v FROM docs;
        PREPARE s({kind}) AS SELECT id FROM wide ORDER BY v <-> $1 LIMIT 2""")
    assert run(docs, [7.25] * 600) == [7, 8]
    assert generic_and_custom(docs) == (1, 0)
    docs.execute("DROP TABLE wide")
