"""Privileges that take several sessions or show in warnings. tests/differential/access has the rest."""

import concurrent.futures

import psycopg
import pytest
from harness import waiting
from psycopg import errors


@pytest.fixture
def connect(server):
    """Opens sessions in a database of its own, which has the table t. The roles alice and bob have no grants."""
    opened = []

    def session(user: str = server.user, options: str = "") -> psycopg.Connection:
        opened.append(psycopg.connect(server.url(), dbname="guarded", user=user, options=options, autocommit=True))
        return opened[-1]

    with psycopg.connect(server.url(), autocommit=True) as admin:
        admin.execute("CREATE DATABASE guarded")
        admin.execute(f"CREATE USER alice PASSWORD '{server.password}'; CREATE USER bob PASSWORD '{server.password}'")
        session().execute("CREATE TABLE t (id int)")
        yield session
        for connection in opened:
            connection.close()
        admin.execute("DROP DATABASE guarded WITH (FORCE)")
        admin.execute("DROP ROLE IF EXISTS alice, bob")


def test_logging_in_takes_connect(connect):
    connect().execute("REVOKE CONNECT ON DATABASE guarded FROM PUBLIC; GRANT CONNECT ON DATABASE guarded TO alice")
    assert connect("alice").execute("SELECT current_user").fetchone() == ("alice",)
    with pytest.raises(psycopg.OperationalError, match='permission denied for database "guarded"'):
        connect("bob")


def test_what_a_role_may_not_do_in_full_is_a_warning(connect):
    connect().execute("GRANT SELECT ON t TO alice WITH GRANT OPTION")
    alice, warnings = connect("alice"), []
    alice.add_notice_handler(lambda notice: warnings.append((notice.sqlstate, notice.message_primary)))
    for statement in [
        "GRANT SELECT, INSERT ON t TO bob",
        "GRANT DELETE ON t TO bob",
        "REVOKE DELETE ON t FROM bob",
        "VACUUM t",
        "ANALYZE t",
    ]:
        alice.execute(statement)
    assert warnings == [
        ("01007", 'not all privileges were granted for "t"'),
        ("01007", 'no privileges were granted for "t"'),
        ("01006", 'no privileges could be revoked for "t"'),
        ("01000", 'permission denied to vacuum "t", skipping it'),
        ("01000", 'permission denied to analyze "t", skipping it'),
    ]


def test_the_sessions_of_other_roles_take_predefined_roles(connect):
    admin, alice, bob = connect(), connect("alice"), connect("bob")
    pid = bob.execute("SELECT pg_backend_pid()").fetchone()
    query, cancel = "SELECT query FROM pg_stat_activity WHERE pid = %s", "SELECT pg_cancel_backend(%s)"
    assert alice.execute(query, pid).fetchone() == ("<insufficient privilege>",)
    with pytest.raises(errors.InsufficientPrivilege):
        alice.execute(cancel, pid)
    admin.execute("GRANT pg_monitor, pg_signal_backend TO alice")
    assert alice.execute(query, pid).fetchone() == ("SELECT pg_backend_pid()",)
    assert alice.execute(cancel, pid).fetchone() == (True,)
    with pytest.raises(errors.InsufficientPrivilege):
        alice.execute(cancel, admin.execute("SELECT pg_backend_pid()").fetchone())


def test_a_grant_does_not_wait_for_writers(connect):
    writer, admin = connect(), connect()
    with writer.transaction():
        writer.execute("INSERT INTO t VALUES (1)")
        admin.execute(f"SET lock_timeout = '{waiting.PATIENCE}s'; GRANT SELECT ON t TO alice")
    assert connect("alice").execute("SELECT * FROM t").fetchall() == [(1,)]


def test_a_role_cannot_be_dropped_past_an_uncommitted_grant(connect):
    granting, dropping = connect(), connect()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        with granting.transaction():
            granting.execute("GRANT SELECT ON t TO alice")
            dropped = pool.submit(dropping.execute, "DROP ROLE alice")
            waiting.until_blocked(granting, dropping.info.backend_pid, dropped)
        assert isinstance(dropped.exception(), errors.DependentObjectsStillExist)


def test_a_session_can_begin_with_a_role(connect):
    def role_after(session, statement):
        session.execute(statement)
        return session.execute("SELECT current_user").fetchone()[0]

    admin = connect()
    with pytest.raises(psycopg.OperationalError, match='permission denied to set role "bob"'):
        connect("alice", "-c role=bob")
    admin.execute("GRANT bob TO alice; GRANT CREATE ON SCHEMA public TO bob")
    assert role_after(connect("alice", "-c role=bob"), "SELECT 1") == "bob"

    admin.execute("ALTER ROLE alice SET role = bob")
    alice = connect("alice")
    alice.execute("CREATE TABLE made (id int)")
    assert admin.execute("SELECT tableowner FROM pg_tables WHERE tablename = 'made'").fetchone() == ("bob",)
    for reset in ["RESET ROLE", "SET ROLE TO DEFAULT", "DISCARD ALL"]:
        assert [role_after(alice, it) for it in ["SET ROLE NONE", reset]] == ["alice", "bob"], reset

    # The stored setting gives no more than SET ROLE does.
    admin.execute("REVOKE bob FROM alice")
    assert role_after(connect("alice"), "RESET ROLE") == "alice"


def test_a_superuser_that_begins_with_a_role_has_only_its_privileges(connect):
    session = connect(options="-c role=bob")
    assert session.info.parameter_status("is_superuser") == "off"
    for statement in ["SELECT * FROM t", "SET log_statement = 'none'"]:
        with pytest.raises(errors.InsufficientPrivilege):
            session.execute(statement)


def test_the_functions_of_pgvector_are_found_in_the_schema_of_the_extension(connect):
    admin, function = connect(), "extensions.l2_distance(extensions.vector, extensions.vector)"
    admin.execute("CREATE SCHEMA extensions; CREATE EXTENSION IF NOT EXISTS vector SCHEMA extensions")
    admin.execute(f"REVOKE ALL ON FUNCTION {function} FROM PUBLIC; GRANT ALL ON FUNCTION {function} TO alice")
    admin.execute("ALTER EXTENSION vector SET SCHEMA extensions")
    asked = "SELECT has_function_privilege(%s, %s, 'EXECUTE')"
    assert [admin.execute(asked, [role, function]).fetchone()[0] for role in ["alice", "bob"]] == [True, False]


def test_a_name_that_resembles_a_role_is_no_superuser(server, admin):
    admin.execute("CREATE ROLE acme LOGIN; CREATE ROLE leaver LOGIN; DROP ROLE leaver")
    try:
        for user in ["Acme", "leaver"]:
            with pytest.raises(psycopg.OperationalError, match=f'role "{user}" does not exist'):
                psycopg.connect(server.url(), user=user)
        with psycopg.connect(server.url(), user="stranger") as connection:
            assert connection.execute("SHOW is_superuser").fetchone() == ("on",)
    finally:
        admin.execute("DROP ROLE acme")
