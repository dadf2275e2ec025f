"""Messages, plans, views and the log show no passwords, verifiers or internal state, and messages are bounded in size."""

import contextlib
import os
import re
from collections.abc import Iterator

import psycopg
import pytest
from harness import servers

pytestmark = pytest.mark.skipif("QUIVER_TEST_DSN" in os.environ, reason="PostgreSQL shows passwords in statements")

DEBUG_OUTPUT = re.compile(r"\b[A-Z]\w+ \{ (\w+:|\.\.)|Some\(|SCRAM-SHA-256\$")


def connect(server: servers.Server, user: str) -> psycopg.Connection:
    return psycopg.connect(server.url(), user=user, autocommit=True)


@pytest.fixture
def visitor(server: servers.Server, admin: psycopg.Connection) -> Iterator[psycopg.Connection]:
    admin.execute("CREATE ROLE visitor LOGIN PASSWORD 'unused'")
    # Even with this grant, only superusers see verifiers.
    admin.execute("GRANT SELECT ON pg_authid, pg_shadow TO PUBLIC")
    with connect(server, "visitor") as connection:
        yield connection
    admin.execute("REVOKE SELECT ON pg_authid, pg_shadow FROM PUBLIC")
    admin.execute("DROP ROLE IF EXISTS visitor, renamed")


@pytest.mark.parametrize("clause", ["LIMIT $1::smallint", "OFFSET $1::smallint", "LIMIT pg_backend_pid() / ($1 - $1)"])
def test_an_error_about_an_expression_does_not_dump_it(visitor: psycopg.Connection, clause: str) -> None:
    visitor.execute(f"PREPARE p (int) AS SELECT 1 {clause}")
    for _ in range(3):
        with pytest.raises(psycopg.Error) as raised:
            visitor.execute("EXECUTE p (40000)")
        assert len(str(raised.value)) < 200 and not DEBUG_OUTPUT.search(str(raised.value))


@pytest.mark.slow(share=3)
@pytest.mark.parametrize("options", ["COSTS", "VERBOSE", "ANALYZE, VERBOSE", "FORMAT JSON"])
@pytest.mark.parametrize(
    "query",
    [
        "SELECT pg_get_userbyid(oid), current_setting(rolname, true), oid::text::regrole FROM pg_authid",
        "SELECT sum(g) OVER (ORDER BY g), lag(now()) OVER (PARTITION BY g % 2) FROM generate_series(1, 3) g",
        "SELECT max(g) OVER () FROM generate_series(1, 3) g",
        "SELECT (SELECT rolname FROM pg_roles WHERE oid > g ORDER BY 1 OFFSET g LIMIT 1) FROM generate_series(1, 3) g",
        "SELECT g::text, count(*) FROM generate_series(1, 3) g WHERE g IN (1, 2, 5, 7) GROUP BY ROLLUP (1)",
    ],
)
def test_plans_have_no_debug_output(visitor: psycopg.Connection, options: str, query: str) -> None:
    assert not DEBUG_OUTPUT.search(str(visitor.execute(f"EXPLAIN ({options}) {query}").fetchall()))


def test_errors_and_notices_are_bounded(visitor: psycopg.Connection) -> None:
    notices = []
    visitor.add_notice_handler(lambda it: notices.extend([it.message_primary, it.message_detail, it.message_hint]))
    long = "repeat('é', 100000)"
    visitor.execute(f"DO $$ BEGIN RAISE NOTICE '%', {long} USING DETAIL = {long}, HINT = {long}; END $$")
    with pytest.raises(psycopg.errors.InvalidTextRepresentation) as raised:
        visitor.execute(f"SELECT {long}::int")
    fields = [*notices, raised.value.diag.message_primary]
    assert [7_000 < len(field.encode()) <= 8_000 for field in fields] == [True] * 4


def test_a_value_that_looks_like_debug_output_is_quoted_whole(visitor: psycopg.Connection) -> None:
    with pytest.raises(psycopg.errors.InvalidTextRepresentation, match=r'"Some\(Role \{ id: 1 \}\)"'):
        visitor.execute("SELECT 'Some(Role { id: 1 })'::int")


@pytest.mark.parametrize("change", ["ALTER ROLE visitor RENAME TO renamed", "DROP ROLE visitor"])
def test_a_session_gains_nothing_when_its_role_goes(
    admin: psycopg.Connection, visitor: psycopg.Connection, change: str
) -> None:
    verifiers = "SELECT (SELECT count(rolpassword) FROM pg_authid) + (SELECT count(passwd) FROM pg_shadow)"
    admin.execute("CREATE ROLE bystander LOGIN PASSWORD 'pencil'")
    try:
        assert admin.execute(verifiers).fetchone() >= (4,)
        assert visitor.execute(verifiers).fetchone() == (0,)
        admin.execute(change)
        assert visitor.execute(verifiers).fetchone() == (0,)
        for statement in ["ALTER ROLE bystander SUPERUSER", "SET ROLE postgres"]:
            with pytest.raises(psycopg.errors.InsufficientPrivilege):
                visitor.execute(statement)
    finally:
        admin.execute("DROP ROLE bystander")


def test_passwords_are_hidden_in_the_log_and_in_pg_stat_activity(tmp_path) -> None:
    with (
        servers.quiver(os.environ["QUIVER_BIN"], str(tmp_path)) as server,
        connect(server, "postgres") as first,
        connect(server, "postgres") as second,
    ):
        first.execute("SET log_statement = 'all'")
        with contextlib.suppress(psycopg.errors.SyntaxError):
            first.execute("CREATE ROLE a PASSWORD 'pencil")
        first.execute("DO $$ BEGIN CREATE ROLE b PASSWORD 'pencil'; END $$")
        first.execute("CREATE ROLE a PASSWORD 'pencil' LOGIN")
        shown = second.execute("SELECT query FROM pg_stat_activity WHERE pid = %s", [first.info.backend_pid])
        assert shown.fetchall() == [("CREATE ROLE a PASSWORD '********' LOGIN",)]
    log = (tmp_path / "log").read_text()
    assert "CREATE ROLE b PASSWORD '********'" in log and "pencil" not in log
