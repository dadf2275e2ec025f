"""User-defined functions and triggers where one psql script is not enough: plans, several sessions, followers, restarts and limits."""

import contextlib
import os
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
from harness import servers, waiting

pytestmark = pytest.mark.skipif("QUIVER_TEST_DSN" in os.environ, reason="tests Quiver's own plans and limits")

SCHEMA = """
CREATE TABLE counter (id int PRIMARY KEY, n int);
CREATE TABLE log (n int);
INSERT INTO counter VALUES (1, 0);
CREATE FUNCTION logged() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO log VALUES (NEW.n); RETURN NEW; END';
CREATE TRIGGER logged AFTER UPDATE ON counter FOR EACH ROW EXECUTE FUNCTION logged();
CREATE FUNCTION bump(step int) RETURNS int LANGUAGE sql AS 'UPDATE counter SET n = n + step RETURNING n';
CREATE FUNCTION noted(n int) RETURNS int LANGUAGE sql AS 'INSERT INTO log VALUES (-1); SELECT n';
CREATE FUNCTION peek() RETURNS int LANGUAGE plpgsql STABLE AS 'BEGIN RETURN (SELECT n FROM counter); END';
CREATE PROCEDURE advance(INOUT n int) LANGUAGE plpgsql AS 'BEGIN n := bump(n); END';
"""


def connect(server) -> psycopg.Connection:
    return psycopg.connect(server.url(), autocommit=True, options="-c search_path=routines,public")


def value(connection, query: str, *params):
    return connection.execute(query, params or None).fetchone()[0]


@pytest.fixture
def db(server):
    with connect(server) as connection:
        connection.execute("CREATE SCHEMA routines;" + SCHEMA)
        yield connection
        connection.execute("DROP SCHEMA routines CASCADE")


def test_a_search_through_a_function_uses_the_index(db) -> None:
    search = "SELECT d.id FROM docs d WHERE d.meta @> wanted ORDER BY d.e <=> q LIMIT k"
    head = "(q vector(2), k int, wanted jsonb DEFAULT '{}') RETURNS TABLE (id int)"
    db.execute(f"""
        CREATE TABLE docs AS SELECT id, '{{}}'::jsonb meta, ARRAY[id, 50]::vector(2) e FROM generate_series(1, 99) id;
        CREATE INDEX by_cosine ON docs USING hnsw (e vector_cosine_ops);
        CREATE FUNCTION inlined {head} LANGUAGE sql STABLE AS '{search}';
        CREATE FUNCTION interpreted {head} LANGUAGE plpgsql AS 'BEGIN RETURN QUERY {search}; END';
        CREATE FUNCTION explained(q vector, k int, wanted jsonb) RETURNS SETOF text LANGUAGE plpgsql
            AS 'BEGIN RETURN QUERY EXPLAIN {search}; END'""")
    for query in ["EXPLAIN SELECT * FROM inlined('[1,1]', 3)", "SELECT explained('[1,1]', 3, '{}')"]:
        assert "index=by_cosine" in str(db.execute(query).fetchall())
    for function in ["inlined", "interpreted"]:
        for n in range(1, 12):
            rows = db.execute(f"SELECT * FROM {function}(%s, %s)", [f"[{n},50]", 1 + n // 4]).fetchall()
            assert (rows[0], len(rows)) == ((n,), 1 + n // 4)


def test_notices_come_in_order_and_before_the_error(db) -> None:
    notices = []
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    db.execute(
        "CREATE FUNCTION say(int) RETURNS int LANGUAGE plpgsql AS $$BEGIN RAISE INFO '%', $1; RETURN 1/$1; END$$"
    )
    with pytest.raises(psycopg.errors.DivisionByZero) as raised:
        db.execute("SELECT say(n) FROM generate_series(2, 0, -1) n")
    assert notices == ["2", "1", "0"]
    assert raised.value.diag.context == "PL/pgSQL function say(integer) line 1"


@pytest.mark.slow
def test_concurrent_calls_lose_no_update(server, db) -> None:
    def work(_) -> None:
        with connect(server) as own:
            for _ in range(20):
                own.execute("SELECT bump(%s)", [1])

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(work, range(4)))
    assert value(db, "SELECT array_agg(n ORDER BY n) FROM log") == list(range(1, 81))


def test_an_update_that_starts_over_undoes_the_writes_of_its_functions(server, db) -> None:
    with connect(server) as other, ThreadPoolExecutor(1) as pool:
        with other.transaction():
            other.execute("SELECT bump(1)")
            update = pool.submit(db.execute, "UPDATE counter SET n = noted(n) + 1")
            waiting.until_blocked(other, db.info.backend_pid, update)
        update.result()
    assert value(db, "SELECT array_agg(n ORDER BY n) FROM log") == [-1, 1, 2]


def test_a_cached_statement_fires_a_trigger_that_another_session_creates(server, db) -> None:
    for n in range(20):
        if n == 10:
            with connect(server) as other:
                other.execute("CREATE TRIGGER new BEFORE INSERT ON counter FOR EACH ROW EXECUTE FUNCTION logged()")
        db.execute("INSERT INTO counter VALUES (%s, 0)", [n + 2])
    assert value(db, "SELECT count(*) FROM log") == 10


@pytest.mark.slow(share=2)
@pytest.mark.parametrize("body", ["LOOP END LOOP", "PERFORM bump(1)", "PERFORM pg_sleep(600)"])
@pytest.mark.parametrize("statement", ["SELECT stuck()", "SELECT stuck(), pg_sleep(0)"])
def test_a_cancel_ends_a_call_and_leaves_the_transaction_usable(server, admin, db, body: str, statement: str) -> None:
    db.execute(f"CREATE FUNCTION stuck() RETURNS void LANGUAGE plpgsql AS 'BEGIN PERFORM noted(1); {body}; END'")
    with connect(server) as other, other.transaction(force_rollback=True), db.transaction():
        other.execute("SELECT bump(1)")
        db.execute("INSERT INTO log VALUES (7)")
        with (
            waiting.cancelling(admin, statement, db.cancel),
            pytest.raises(psycopg.errors.QueryCanceled),
            db.transaction(),
        ):
            db.execute(statement)
    assert value(db, "SELECT array_agg(n) FROM log") == [7]


@pytest.mark.parametrize(
    "statement",
    [
        "CREATE FUNCTION f() RETURNS int LANGUAGE plpython3u AS ''",
        "CREATE FUNCTION f() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN END'",
        "ALTER FUNCTION noted IMMUTABLE; CREATE INDEX ON log (noted(n))",
        "CREATE FUNCTION f(int) RETURNS text IMMUTABLE RETURN current_user || $1; CREATE INDEX ON log (f(n))",
        "CREATE FUNCTION f(int) RETURNS int IMMUTABLE RETURN $1; CREATE TABLE t (a int) PARTITION BY LIST (f(a))",
        "SELECT coalesce(peek(), (SELECT bump(1)))",
        "CREATE TABLE t AS SELECT bump(1)",
        "CREATE TABLE t (a int CHECK (bump(a) > 0)); INSERT INTO t VALUES (1)",
        """CREATE TABLE t (at date) WITH (ttl_expiration_expression = at);
           CREATE TRIGGER t AFTER DELETE ON t FOR EACH ROW EXECUTE FUNCTION logged()""",
    ],
)
def test_missing_features_are_refused(db, statement: str) -> None:
    with pytest.raises(psycopg.errors.FeatureNotSupported):
        db.execute(statement)


@pytest.mark.slow
def test_a_follower_runs_stable_functions_and_forwards_the_others() -> None:
    with servers.follower(os.environ["QUIVER_BIN"]) as follower, connect(follower) as db:
        db.execute(f"""{SCHEMA} CREATE VIEW hidden AS SELECT bump(1);
            CREATE FUNCTION caught() RETURNS int LANGUAGE plpgsql STABLE
                AS 'BEGIN RETURN bump(1); EXCEPTION WHEN others THEN RETURN -1; END'""")
        for n, statement in enumerate(["SELECT bump(1)", "CALL advance(1)", "TABLE hidden", "SELECT caught()"] * 8, 1):
            assert value(db, statement) == n
            assert value(db, "SELECT peek()") == n
        with db.transaction(force_rollback=True):
            assert value(db, "SELECT * FROM hidden WHERE %s", True) == 33
            assert value(db, "CALL advance(%s)", 2) == 35
        assert value(db, "SELECT count(*) FROM log") == 32
        db.execute("DO 'BEGIN PERFORM bump(1); COMMIT; PERFORM bump(1); ROLLBACK; END'", prepare=True)
        assert value(db, "SELECT peek()") == 33


@pytest.mark.slow
def test_definitions_survive_restarts(tmp_path) -> None:
    for n, statement in enumerate([SCHEMA, "CHECKPOINT", "SELECT 1"], 1):
        with servers.quiver(os.environ["QUIVER_BIN"], str(tmp_path), has_nodes=False) as node, connect(node) as db:
            db.execute(statement)
            assert (value(db, "SELECT bump(1)"), value(db, "SELECT count(*) FROM log")) == (n, n)


def test_an_index_on_a_function_is_used_and_follows_its_changes(tmp_path) -> None:
    define = "CREATE OR REPLACE FUNCTION f(n int) RETURNS int IMMUTABLE STRICT RETURN n * "
    create = "CREATE TABLE t AS SELECT generate_series(1, 2000) n; CREATE UNIQUE INDEX by_f ON t (f(n))"
    for statement, found in [(f"{define} 2; {create}", 6), (f"{define} 3", 4)]:
        with servers.quiver(os.environ["QUIVER_BIN"], str(tmp_path), has_nodes=False) as node, connect(node) as db:
            db.execute(statement)
            with pytest.raises(psycopg.errors.UniqueViolation):
                db.execute(f"{define} 0")
            db.execute("VACUUM t")
            assert value(db, "SELECT n FROM t WHERE f(n) = 12") == found
            assert "by_f" in str(db.execute("EXPLAIN SELECT n FROM t WHERE f(n) = 12").fetchall())


@pytest.mark.slow
def test_memory_is_bounded() -> None:
    with servers.quiver(os.environ["QUIVER_BIN"], options=["--memory-limit", "256MB"]) as node, connect(node) as db:
        db.execute("SET client_min_messages = error; SET temp_file_limit = '50MB'")
        for step in ["RETURN NEXT s", "s := s || s", "RAISE NOTICE '%', s"]:
            db.execute(f"""CREATE OR REPLACE FUNCTION grow(s text) RETURNS SETOF text LANGUAGE plpgsql
                AS $$ BEGIN LOOP {step}; END LOOP; END $$""")
            with pytest.raises(psycopg.OperationalError) as refused:
                db.execute("SELECT grow(repeat('x', 1000000))")
            # The rows of a set go to a temporary file.
            assert refused.value.sqlstate == ("53400" if "NEXT" in step else "53200")


@pytest.mark.slow
def test_hundreds_of_waiting_calls_leave_the_server_responsive(server, db) -> None:
    db.execute("""SELECT pg_advisory_lock(52); CREATE FUNCTION waits() RETURNS int LANGUAGE plpgsql
        AS 'BEGIN PERFORM pg_advisory_xact_lock_shared(52); RETURN 1; END'""")
    with contextlib.ExitStack() as stack:
        # These are more than the 512 threads that Tokio has for blocking work by default.
        others = [stack.enter_context(contextlib.closing(connect(server))).pgconn for _ in range(540)]
        for other in others:
            other.send_query(b"SELECT waits() * 1")
        blocked = "SELECT count(*) FROM pg_locks WHERE NOT granted"
        waiting.until("all calls wait", lambda: value(db, blocked) >= len(others))
        db.execute("SELECT pg_advisory_unlock(52)")
        assert {other.get_result().get_value(0, 0) for other in others} == {b"1"}


@pytest.mark.parametrize(
    "definition",
    [
        "CREATE VIEW peeks AS SELECT peek()",
        "ALTER TABLE log ALTER n SET DEFAULT peek()",
        "ALTER TABLE log ADD CHECK (n <= peek())",
        "CREATE POLICY own ON log USING (n = peek())",
        "CREATE DOMAIN reached AS int CHECK (VALUE <= peek())",
    ],
)
def test_drop_function_waits_for_a_transaction_that_creates_a_caller(server, db, definition) -> None:
    with connect(server) as other, ThreadPoolExecutor(1) as pool:
        with db.transaction():
            db.execute(definition)
            dropping = pool.submit(other.execute, "DROP FUNCTION peek")
            waiting.until_blocked(db, other.info.backend_pid, dropping)
        with pytest.raises(psycopg.errors.DependentObjectsStillExist):
            dropping.result()
