"""Cursors, PREPARE and routines keep their plans from one request to the next, and give the answers of new ones."""

import os
from collections.abc import Iterator

import psycopg
import pytest

ROWS = 60


@pytest.fixture
def db(server) -> Iterator[psycopg.Connection]:
    with psycopg.connect(server.url(), autocommit=True, prepare_threshold=None) as connection:
        connection.execute("CREATE SCHEMA repeated; SET search_path = repeated, public")
        connection.execute("CREATE TABLE items (id int PRIMARY KEY, n int)")
        connection.execute(f"INSERT INTO items SELECT g, g FROM generate_series(1, {ROWS}) g")
        yield connection
        connection.execute("ROLLBACK; RESET ROLE; DROP SCHEMA repeated CASCADE")


def counts_plans() -> bool:
    """Other topologies have no cache or count differently."""
    return os.environ.get("QUIVER_TEST_TOPOLOGY", "single") == "single" and "QUIVER_TEST_DSN" not in os.environ


def assert_counts(db: psycopg.Connection, pattern: str, expected: tuple[int, int]) -> None:
    """Compares the hits and the misses of all matching statements together."""
    if counts_plans():
        listed = "SELECT hits, misses FROM quiver.plan_cache WHERE pid = pg_backend_pid() AND statement LIKE %s"
        assert tuple(map(sum, zip(*db.execute(listed, [pattern]), strict=True))) == expected


def column(db: psycopg.Connection, query: str, *params: object) -> list[object]:
    return [row[0] for row in db.execute(query, params or None)]


def run_unrelated_ddl(db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE unrelated (id int); DROP TABLE unrelated")


@pytest.mark.parametrize("has_params", [False, True])
def test_cursors_with_new_names_and_other_options_share_a_plan(db, has_params):
    for n, options in enumerate(["CURSOR", "SCROLL CURSOR", "NO SCROLL CURSOR WITH HOLD"] * 2):
        declare = f"DECLARE c{n} {options} FOR SELECT n FROM items WHERE id > %s ORDER BY id"
        with db.transaction():
            db.execute(declare, [n]) if has_params else db.execute(declare % n)
            assert db.execute(f"FETCH 2 FROM c{n}").fetchall() == [(n + 1,), (n + 2,)]
            assert column(db, "SELECT statement FROM pg_cursors") == [declare % ("$1" if has_params else n)]
            if options == "SCROLL CURSOR":
                assert column(db, f"FETCH PRIOR FROM c{n}") == [n + 1]
        if options.endswith("HOLD"):
            assert column(db, f"FETCH ALL FROM c{n}") == list(range(n + 3, ROWS + 1))
            db.execute(f"CLOSE c{n}")
    assert_counts(db, "SELECT n FROM items%", (5, 1))


def test_open_cursors_of_one_query_keep_their_own_values_and_snapshots(db):
    with db.transaction():
        for n in range(1, 6):
            db.execute(f"DECLARE c{n} CURSOR FOR SELECT n FROM items WHERE id = {n}")
            db.execute("UPDATE items SET n = n + 100")
        assert [column(db, f"FETCH ALL FROM c{n}") for n in range(1, 6)] == [[1], [102], [203], [304], [405]]


@pytest.mark.parametrize("lock", ["", "FOR UPDATE"])
def test_a_cached_cursor_knows_its_current_row_and_shares_nothing_with_a_plain_query(db, lock):
    for n in range(1, 6):
        query = f"SELECT id FROM items WHERE id >= {n} ORDER BY id {lock}"
        assert db.execute(query).fetchone() == (n,)
        with db.transaction():
            db.execute(f"DECLARE c CURSOR FOR {query}")
            assert db.execute("FETCH c").fetchall() == [(n,)]
            assert column(db, "UPDATE items SET n = 0 WHERE CURRENT OF c RETURNING id") == [n]


@pytest.mark.parametrize("source", ["", "FROM items WHERE id = 1"])
def test_a_cached_cursor_has_no_effect_before_its_first_fetch(db, source):
    for _ in range(4):
        db.execute("SET app.mark = 'declared'")
        with db.transaction():
            db.execute(f"DECLARE c CURSOR FOR SELECT set_config('app.mark', 'fetched', false) {source}")
            assert column(db, "SHOW app.mark") == ["declared"]
            assert column(db, "FETCH c") == ["fetched"]


def test_a_cached_cursor_reads_a_search_to_its_end(db):
    db.execute("CREATE TABLE points AS SELECT id, ARRAY[id, 0]::vector(2) AS v FROM items")
    db.execute("CREATE INDEX ON points USING hnsw (v vector_l2_ops)")
    for x in [-1, 100, -2, 101, -3]:
        with db.transaction():
            db.execute(f"DECLARE c CURSOR FOR SELECT id FROM points ORDER BY v <-> '[{x},0]'")
            assert column(db, "FETCH ALL FROM c") == sorted(range(1, ROWS + 1), reverse=x > 0)


def test_cached_cursors_and_prepared_statements_follow_ddl_and_privileges(db):
    def by_cursor() -> list[object]:
        with db.transaction():
            db.execute("DECLARE c CURSOR FOR SELECT * FROM items WHERE id = 1")
            return db.execute("FETCH c").fetchall()

    def by_prepare() -> list[object]:
        db.execute("DEALLOCATE ALL; PREPARE p AS SELECT * FROM items WHERE id = $1")
        return db.execute("EXECUTE p(1)").fetchall()

    for change, rows in [("ADD m int DEFAULT 7", [(1, 1, 7)]), ("DROP n", [(1, 7)])]:
        db.execute(f"ALTER TABLE items {change}")
        assert [request() for request in [by_cursor, by_prepare] * 3] == [rows] * 6
    db.execute("ALTER TABLE items ENABLE ROW LEVEL SECURITY; GRANT USAGE ON SCHEMA repeated TO PUBLIC")
    assert by_cursor() == by_prepare() == [(1, 7)]
    db.execute("SET ROLE pg_read_all_data")
    assert by_cursor() == by_prepare() == []
    db.execute("SET ROLE pg_monitor")
    for request in [by_cursor, by_prepare]:
        with pytest.raises(psycopg.errors.InsufficientPrivilege):
            request()


def test_prepare_takes_over_the_plan_of_a_deallocated_statement(db):
    def plans() -> list[object]:
        return db.execute("SELECT generic_plans, custom_plans FROM pg_prepared_statements ORDER BY name").fetchall()

    seen = []
    for n in range(1, 4):
        db.execute(f"DEALLOCATE ALL; PREPARE p{n}(int) AS SELECT n FROM items WHERE id = $1")
        assert column(db, f"EXECUTE p{n}('{n}')") == [n]
        seen += plans()
    db.execute("PREPARE q(int) AS SELECT n FROM items WHERE id = $1")
    if counts_plans():
        assert seen == [(0, 1), (1, 0), (1, 0)]
        assert plans() == [(1, 0), (0, 0)]


@pytest.mark.parametrize("by_sql", [False, True])
def test_a_new_statement_does_not_inherit_the_parameter_types_of_an_older_one(db, by_sql):
    query = "SELECT n FROM items WHERE id = $1"

    def prepare(name: str) -> None:
        db.execute(f"PREPARE {name} AS {query}") if by_sql else db.pgconn.prepare(name.encode(), query.encode())

    prepare("older")
    db.execute("ALTER TABLE items ALTER id TYPE bigint")
    assert column(db, "EXECUTE older(1)") == [1]
    db.execute("DEALLOCATE older")
    prepare("newer")
    assert column(db, "SELECT parameter_types::text FROM pg_prepared_statements") == ["{bigint}"]


def test_a_routine_and_its_caller_keep_their_plans_over_unrelated_ddl(db):
    # The literal 'now' shows when the statement of the routine was analysed.
    db.execute("""CREATE FUNCTION analysed() RETURNS timestamptz LANGUAGE plpgsql AS $$
        DECLARE at timestamptz; BEGIN SELECT 'now'::timestamptz INTO at FROM items WHERE id = 1; RETURN at; END $$""")
    times = set()
    for n in range(1, 5):
        times.update(column(db, "SELECT analysed() FROM items WHERE id = %s", n))
        run_unrelated_ddl(db)
    assert len(times) == 1
    assert_counts(db, "SELECT analysed()%", (3, 1))
    db.execute("ALTER TABLE items ADD m int")
    assert times.isdisjoint(column(db, "SELECT analysed()"))


def test_a_routine_follows_the_ddl_that_concerns_it(db):
    db.execute("CREATE TABLE types (v int); CREATE VIEW source AS SELECT 1.5 AS v")
    db.execute("""CREATE FUNCTION shown() RETURNS text LANGUAGE plpgsql AS $$
        DECLARE x types.v%TYPE; BEGIN SELECT v INTO x FROM source; RETURN (SELECT x::text FROM items LIMIT 1); END $$""")
    for change, shown in [
        ("SELECT", "2"),
        ("CREATE OR REPLACE VIEW source AS SELECT 2.5 AS v", "3"),
        ("CREATE TEMP TABLE source AS SELECT 3.5 AS v", "4"),
        ("DROP TABLE pg_temp.source", "3"),
        # PostgreSQL keeps the type that a variable had at the first call.
        ("ALTER TABLE types ALTER v TYPE numeric", "3" if "QUIVER_TEST_DSN" in os.environ else "2.5"),
    ]:
        db.execute(change)
        for _ in range(3):
            assert column(db, "SELECT shown()") == [shown], change
            run_unrelated_ddl(db)


def test_an_expression_sees_earlier_writes_once_its_function_reads_a_table(db):
    define = "CREATE OR REPLACE FUNCTION total() RETURNS bigint STABLE LANGUAGE sql AS 'SELECT {}'"
    db.execute(define.format("0::bigint"))
    db.execute("""CREATE FUNCTION added(new_id int) RETURNS bigint LANGUAGE plpgsql AS $$
        BEGIN INSERT INTO items VALUES (new_id, 0); RETURN total(); END $$""")
    assert column(db, "SELECT added(-1)") == [0]
    db.execute(define.format("count(*) FROM items"))
    assert column(db, "SELECT added(-2)") == [ROWS + 2]


def test_a_long_list_of_key_pairs_keeps_its_plan(db):
    query = f"SELECT id FROM items WHERE (id, n) IN ({', '.join(['(%s, %s)'] * 40)}) ORDER BY id"
    for first in range(1, 5):
        ids = range(first, first + 40)
        assert column(db, query, *(value for id in ids for value in (id, id + id % 2))) == [
            id for id in ids if id % 2 == 0
        ]
    assert_counts(db, "SELECT id FROM items WHERE (id, n)%", (3, 1))
