"""Statements that differ only in their literals share a cached plan, and mean the same as without one."""

import concurrent.futures
import datetime
import re
from collections.abc import Iterator

import psycopg
import pytest
from harness import waiting


@pytest.fixture
def db(server) -> Iterator[psycopg.Connection]:
    with psycopg.connect(server.url(), autocommit=True, prepare_threshold=None) as connection:
        connection.execute("CREATE TABLE literals (id int PRIMARY KEY, n int, days interval day)")
        connection.execute("INSERT INTO literals SELECT g, g, '1 day' FROM generate_series(1, 20) g")
        yield connection
        connection.execute("DROP TABLE literals")


@pytest.mark.slow(share=5)
@pytest.mark.parametrize(
    "statement",
    [
        "WITH w AS (SELECT n FROM literals WHERE id = {}) SELECT n FROM w",
        "(SELECT n FROM literals WHERE id = {}) UNION (SELECT n FROM literals WHERE id = 99)",
        "SELECT n FROM literals WHERE (n, id) >= ('{}'::int, 0) ORDER BY n, id LIMIT 1",
        "SELECT n FROM literals WHERE id::float8 < {}.5 ORDER BY n DESC LIMIT 1",
        "SELECT n FROM literals WHERE id = ANY(ARRAY[{}" + ", 99" * 20 + "])",
        "SELECT n FROM literals WHERE jsonb_build_array(id::text) ?| ARRAY['{}', 'x y']",
        "SELECT n FROM literals WHERE id = {} AND n > 0.5",
        "UPDATE literals SET days = NULL WHERE id = {} RETURNING literals.n",
        'INSERT INTO literals VALUES (10{0}, {0}) RETURNING "n"',
        "INSERT INTO literals VALUES (1, {}) ON CONFLICT (id) DO UPDATE SET n = excluded.n RETURNING n + 0",
        "INSERT INTO literals VALUES (10{0}, (SELECT n FROM literals WHERE id = {0})) RETURNING n",
        "INSERT INTO literals SELECT * FROM unnest('{{10{0}}}'::int[], ARRAY[{0}]) RETURNING n",
        "INSERT INTO literals SELECT id + 10{0}, {0} FROM literals WHERE id = 20 RETURNING n",
        "INSERT INTO literals SELECT 10{0}, {0} WHERE NOT EXISTS (SELECT FROM literals WHERE id = 10{0}) RETURNING n",
        "WITH w AS (SELECT 10{0} AS id, '{0}' AS n) INSERT INTO literals SELECT id, n::int FROM w RETURNING n",
        "SELECT n FROM literals, unnest(ARRAY['[{},0]'"
        + ", '[100,100]'" * 30
        + "]::vector[]) q WHERE q = ARRAY[n, n - n]::vector",
        "WITH gone AS (DELETE FROM literals WHERE id = {} RETURNING n) SELECT n FROM gone",
        "SELECT n FROM literals WHERE n || chr(39) || 's' = '{}''s'",
        "SELECT n FROM literals WHERE to_tsvector('simple', n::text) @@ plainto_tsquery('simple', '{}')",
        "/* request {0} */ SELECT n FROM literals WHERE id = abs({0}) -- trace {0}",
        "SELECT n FROM literals WHERE id IN ({}" + ", 99" * 20 + ")",
        "SELECT n FROM literals WHERE date '2020-01-01' + n - 1 = date '2020-01-0{}'",
        "SELECT n FROM literals WHERE n || E'\\\\' = $q${}\\$q$",
        "INSERT INTO literals VALUES (1, 0) ON CONFLICT (id) DO UPDATE SET n = {} RETURNING n",
    ],
)
def test_one_plan_serves_all_literals(db: psycopg.Connection, statement: str) -> None:
    for n in range(1, 7):
        assert db.execute(statement.format(n)).fetchall() == [(n,)]
    cached = [str(row) for row in db.execute("SELECT * FROM quiver.plan_cache WHERE pid = pg_backend_pid()")]
    assert sum("literals" in row and re.search(r"[ (]\$1", row) is not None for row in cached) == 1, cached


def plans_with(db: psycopg.Connection, text: str) -> int:
    cached = db.execute("SELECT * FROM quiver.plan_cache WHERE pid = pg_backend_pid()")
    return sum(text in str(row) for row in cached)


def test_only_the_literals_that_vary_become_parameters(db: psycopg.Connection) -> None:
    for n in range(1, 5):
        assert db.execute(f"SELECT n % 7 FROM literals WHERE id = {n + 7}").fetchall() == [(n,)]
    assert plans_with(db, "SELECT n % 7 FROM literals WHERE id = $1") == 1


def test_an_unnamed_statement_of_the_extended_protocol_shares_a_plan(db: psycopg.Connection) -> None:
    for n in range(1, 5):
        assert db.execute(f"SELECT n FROM literals WHERE id = {n}", binary=True).fetchall() == [(n,)]
    assert plans_with(db, "SELECT n FROM literals WHERE id = $1") == 1
    db.execute("ALTER TABLE literals ALTER id TYPE text")
    with pytest.raises(psycopg.errors.UndefinedFunction):
        db.execute("SELECT n FROM literals WHERE id = 5", binary=True)


def test_a_statement_that_is_prepared_after_it_has_run_survives_ddl(db: psycopg.Connection) -> None:
    query = "SELECT n FROM literals WHERE id = 3"
    with psycopg.connect(db.info.dsn, autocommit=True, prepare_threshold=3) as preparing:
        for n in range(8):
            db.execute(f"ALTER TABLE literals ADD COLUMN c{n} int" if n in (1, 5) else "SELECT")
            assert preparing.execute(query).fetchall() == [(3,)]


def test_a_position_in_order_by_stays_when_it_varies(db: psycopg.Connection) -> None:
    for n in range(1, 7):
        first = db.execute(f"SELECT id, -n FROM literals WHERE id >= {n} ORDER BY {1 + n % 2} LIMIT 1").fetchone()
        assert first == ((20, -20) if n % 2 else (n, -n))
    assert plans_with(db, "id >= $1 ORDER BY") == 2


def test_a_precision_stays_when_it_varies(db: psycopg.Connection) -> None:
    for digits in [6, 3, 0, 0, 0]:
        (time,) = db.execute(f"SELECT localtime({digits})").fetchone()
        assert time.microsecond % 10 ** (6 - digits) == 0


def test_rows_of_values_keep_their_order_in_a_shared_plan(db: psycopg.Connection) -> None:
    for n in range(1, 7):
        ids = [n + 9, n, n + 5, n + 2]
        rows = ", ".join(f"({id}, '{id}'::text)" for id in ids)
        found = db.execute(f"SELECT label, g FROM (VALUES {rows}) v (id, label), generate_series(id, id + 1) g")
        assert found.fetchall() == [(str(id), id + step) for id in ids for step in (0, 1)]


def test_the_statements_of_one_string_share_a_plan_and_a_transaction(db: psycopg.Connection) -> None:
    script = "".join(f"UPDATE literals SET n = {n * 100} WHERE id = {n}; " for n in range(1, 7))
    with pytest.raises(psycopg.errors.UniqueViolation):
        db.execute(script + "INSERT INTO literals VALUES (30, 0); INSERT INTO literals VALUES (1, 0)")
    assert db.execute("SELECT sum(n) FROM literals").fetchone() == (210,)
    wrong = script + "UPDATE literals SET n = 'x' WHERE id = 1"
    with pytest.raises(psycopg.errors.InvalidTextRepresentation) as raised:
        db.execute(wrong)
    assert raised.value.diag.statement_position == str(wrong.index("'x'") + 1)
    db.execute(script)
    assert db.execute("SELECT sum(n) FROM literals WHERE id < 7").fetchone() == (2100,)
    cached = [str(row) for row in db.execute("SELECT * FROM quiver.plan_cache WHERE pid = pg_backend_pid()")]
    assert sum("UPDATE literals SET n = $1" in row for row in cached) in (1, 2), cached


def test_the_kept_plan_of_current_of_looks_its_row_up(db: psycopg.Connection) -> None:
    scans = "SELECT seq_scan FROM pg_stat_user_tables WHERE relname = 'literals'"
    (before,) = db.execute(scans).fetchone()
    db.execute("""DO $$ DECLARE c CURSOR FOR SELECT * FROM literals FOR UPDATE; BEGIN
        FOR r IN c LOOP UPDATE literals SET n = r.id * 2 WHERE CURRENT OF c; END LOOP; END $$""")
    assert 1 <= db.execute(scans).fetchone()[0] - before <= 2
    assert db.execute("SELECT sum(n) FROM literals").fetchone() == (420,)


def test_the_fields_of_an_interval_apply_to_its_literal(db: psycopg.Connection) -> None:
    for n in range(1, 4):
        assert db.execute(f"SELECT days = ('1')::interval day FROM literals WHERE id = {n}").fetchall() == [(True,)]
        update = f"UPDATE literals SET n = (SELECT n FROM literals WHERE id = 9), days = '2' WHERE id = {n}"
        assert db.execute(update + " RETURNING days").fetchall() == [(datetime.timedelta(days=2),)]


@pytest.mark.parametrize(("condition", "rows"), [("1 = 0", []), ("tag = 'a'", [("a", 1)])])
def test_an_excluded_branch_never_runs(db: psycopg.Connection, condition: str, rows: list) -> None:
    branches = "SELECT 'a' AS tag, 1 AS n UNION ALL SELECT 'b', sum(1 / (n - id)) FROM literals"
    for _ in range(4):
        assert db.execute(f"WITH w AS ({branches}) SELECT * FROM w WHERE {condition}").fetchall() == rows


@pytest.mark.parametrize(
    ("condition", "count"),
    [("n < 2.5", 2), ("n < '3'", 2), ("(n / 10.0)::real = 0.1", 0), ("(n / 10.0)::real = '0.1'", 1)],
)
def test_a_fraction_keeps_its_type(db: psycopg.Connection, condition: str, count: int) -> None:
    for n in range(4):
        db.execute(f"SELECT count(*) FROM literals WHERE (n / 10.0)::real = '0.2' AND id < {20 + n}")
        assert db.execute(f"SELECT count(*) FROM literals WHERE {condition} AND id < {20 + n}").fetchone() == (count,)


@pytest.fixture
def notes(db: psycopg.Connection) -> Iterator[psycopg.Connection]:
    db.execute("CREATE EXTENSION IF NOT EXISTS vector")
    db.execute("CREATE TABLE notes (id int PRIMARY KEY, s int2, body varchar(4), price numeric(4, 2), v vector(2))")
    db.execute("INSERT INTO notes SELECT g, g % 3, NULL, 0, ARRAY[g, 0]::vector FROM generate_series(1, 30) g")
    yield db
    db.execute("DROP TABLE notes")


def test_assigned_literals_share_a_plan(notes: psycopg.Connection) -> None:
    for n in range(1, 5):
        update = f"UPDATE notes SET body = '{n}''s', price = {n}.255, v = '[{n},1]' WHERE id = 1"
        row = notes.execute(update + " RETURNING body, price::text, v::text").fetchone()
        assert row == (f"{n}'s", f"{n}.26", f"[{n},1]")
    assert plans_with(notes, "UPDATE notes SET body = $1, price = $2, v = $3 WHERE id = 1") == 1


@pytest.mark.slow(share=2)
@pytest.mark.parametrize("row", [1, 0])
@pytest.mark.parametrize(
    ("column", "fits", "too_large", "sqlstate"),
    [
        ("s", "1", "70000", "22003"),
        ("body", "'a'", "'abcde'", "22001"),
        ("price", "1.5", "100.5", "22003"),
        ("v", "'[1,2]'", "'[1,2,3]'", "22000"),
    ],
)
def test_a_literal_must_fit_its_column_even_if_no_row_matches(notes, row, column, fits, too_large, sqlstate) -> None:
    for _ in range(3):
        with pytest.raises(psycopg.Error) as refusal:
            notes.execute(f"UPDATE notes SET {column} = {too_large} WHERE id = {row}")
        assert refusal.value.sqlstate == sqlstate
        assert notes.execute(f"UPDATE notes SET {column} = {fits} WHERE id = {row}").rowcount == row


@pytest.mark.parametrize(
    ("source", "sqlstate"),
    [
        ("SELECT {id}, 70000, 'a'", "22003"),
        ("SELECT {id}, 'x', 'a'", "22P02"),
        ("SELECT {id}, 1, 'abcde'", "22001"),
        ("SELECT * FROM (SELECT {id}, '1', 'a') s", "42804"),
        ("SELECT {id}, '1', 'a' UNION SELECT {id}, '01', 'a'", "42804"),
    ],
)
def test_the_literals_of_an_inserted_select_list_keep_their_errors(notes, source, sqlstate) -> None:
    for id in range(100, 104):
        notes.execute(f"INSERT INTO notes SELECT {id}, 1, 'a'")
        with pytest.raises(psycopg.Error) as refusal:
            notes.execute("INSERT INTO notes " + source.format(id=id + 100))
        assert refusal.value.sqlstate == sqlstate


@pytest.mark.parametrize("write", ["INSERT INTO notes (id, body) SELECT 99, ", "UPDATE notes SET body = "])
def test_the_least_integer_is_no_bigint(notes: psycopg.Connection, write: str) -> None:
    for _ in range(3):
        with pytest.raises(psycopg.errors.NumericValueOutOfRange):
            notes.execute(write + "-2147483648 * 2 * 0")


@pytest.mark.parametrize("write", ["INSERT INTO notes VALUES (99, '007')", "UPDATE notes SET s = '007' WHERE id = 1"])
def test_a_literal_gets_the_type_that_its_column_has_after_a_wait(server, notes, write: str) -> None:
    with psycopg.connect(server.url(), autocommit=True) as other, concurrent.futures.ThreadPoolExecutor() as pool:
        with other.transaction():
            other.execute("ALTER TABLE notes ALTER s TYPE text")
            written = pool.submit(notes.execute, write + " RETURNING s")
            waiting.until_blocked(other, notes.info.backend_pid, written)
        assert written.result().fetchall() == [("007",)]


def test_one_plan_chooses_a_partial_index_for_each_value(notes: psycopg.Connection) -> None:
    for s in (0, 1):
        notes.execute(f"CREATE INDEX notes_{s} ON notes USING hnsw (v vector_l2_ops) WHERE s = {s}")
    notes.execute("PREPARE near (int) AS SELECT id FROM notes WHERE s = $1 ORDER BY v <-> '[0,0]' LIMIT 1")
    values = [0, 1, 2, 1, 0, 1, 2]
    assert [notes.execute(f"EXECUTE near({s})").fetchone() for s in values] == [(s or 3,) for s in values]
    assert notes.execute("SELECT custom_plans FROM pg_prepared_statements WHERE name = 'near'").fetchone() == (1,)
    scans = "SELECT idx_scan FROM pg_stat_user_indexes WHERE indexrelname ~ '^notes_[01]' ORDER BY indexrelname"
    assert notes.execute(scans).fetchall() == [(2,), (3,)]


@pytest.mark.parametrize(
    "query",
    [
        "SELECT id FROM literals ORDER BY n %% %s DESC LIMIT 1",
        "SELECT id, l.n %% %s AS k FROM literals l ORDER BY k DESC LIMIT 1",
        "SELECT max(n %% %s) FROM literals",
    ],
)
def test_a_parameter_in_a_sort_key_keeps_the_index_of_the_expression(db: psycopg.Connection, query: str) -> None:
    db.execute("INSERT INTO literals SELECT g, g FROM generate_series(21, 5000) g")
    db.execute("CREATE INDEX remainders ON literals ((n % 100000))")
    for divisor in [99999, 99999, 99999]:
        assert db.execute(query, [divisor], prepare=True).fetchone()[0] == 5000
    for _ in range(4):
        assert db.execute(query, [100000], prepare=True).fetchone()[0] == 5000
    assert db.execute("SELECT idx_scan FROM pg_stat_user_indexes WHERE indexrelname = 'remainders'").fetchone() == (4,)
