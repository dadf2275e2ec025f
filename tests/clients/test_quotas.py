"""Quotas of roles and databases: who may set them, what they refuse, and what they never refuse."""

import asyncio
import contextlib
import dataclasses
import itertools
import time
from collections.abc import Callable, Iterator

import asyncpg
import psycopg
import pytest
from harness import servers
from psycopg import errors

NUMBERS = itertools.count()
RATE = "quiver.{}_max_statements_per_second"
MEMORY = "quiver.{}_memory_limit"
LARGE_SORT = "SELECT md5(n::text) FROM generate_series(1, 200000) n ORDER BY 1"


@dataclasses.dataclass
class Tenant:
    """A role and a database of one name, and the connection of a superuser."""

    name: str
    server: servers.Server
    admin: psycopg.Connection
    stack: contextlib.ExitStack

    def url(self, user: str = "", database: str = "") -> str:
        return dataclasses.replace(self.server, user=user or self.name, database=database or self.name).url()

    def connect(self, user: str = "", database: str = "") -> psycopg.Connection:
        connection = psycopg.connect(self.url(user, database), autocommit=True)
        self.stack.callback(connection.close)
        return connection

    def limit(self, holder: str, setting: str, value: object) -> None:
        self.admin.execute(f"ALTER {holder} {self.name} SET {setting.format(holder)} = '{value}'")


@pytest.fixture
def tenant(server: servers.Server, admin: psycopg.Connection) -> Iterator[Tenant]:
    if not admin.execute("SELECT 1 FROM pg_settings WHERE name = 'quiver.role_memory_limit'").fetchone():
        pytest.skip("PostgreSQL has no such quotas")
    name = f"tenant{next(NUMBERS)}"
    admin.execute(f"CREATE ROLE {name} LOGIN; CREATE ROLE {name}_guest LOGIN")
    admin.execute(f"CREATE DATABASE {name} OWNER {name}")
    with contextlib.ExitStack() as stack:
        yield Tenant(name, server, admin, stack)
    admin.execute(f"DROP DATABASE {name} WITH (FORCE)")
    admin.execute(f"DROP ROLE {name}, {name}_guest")


def value(connection: psycopg.Connection, statement: str) -> object:
    row = connection.execute(statement).fetchone()
    assert row is not None
    return row[0]


def until_refused(run: Callable[[], object]) -> tuple[int, errors.ConfigurationLimitExceeded]:
    """How often something runs before a quota of statements refuses it, and the error."""
    for count in range(1000):
        try:
            run()
        except errors.ConfigurationLimitExceeded as error:
            return count, error
    raise AssertionError("nothing was refused")


@pytest.mark.parametrize("holder", ["role", "database"])
def test_connections_are_limited(tenant: Tenant, holder: str) -> None:
    tenant.admin.execute(f"ALTER {holder} {tenant.name} CONNECTION LIMIT 2")
    tenant.connect(), tenant.connect()
    with pytest.raises(psycopg.OperationalError, match=f'too many connections for {holder} "{tenant.name}"'):
        tenant.connect()
    with pytest.raises(asyncpg.TooManyConnectionsError):
        asyncio.run(asyncpg.connect(tenant.url()))
    tenant.connect("postgres")


@pytest.mark.slow(share=2)
@pytest.mark.parametrize("holder", ["role", "database"])
@pytest.mark.parametrize("parameters", [None, (1,)], ids=["simple", "extended"])
def test_statements_past_the_rate_are_refused(tenant: Tenant, holder: str, parameters: tuple | None) -> None:
    connections = itertools.cycle([tenant.connect(), tenant.connect()])
    statement = "SELECT %s::int" if parameters else "SELECT 1"
    # The quota applies to sessions that are open, and they share it.
    tenant.limit(holder, RATE, 5)
    begun = time.monotonic()
    count, error = until_refused(lambda: next(connections).execute(statement, parameters))
    assert 5 <= count <= 5 + 5 * (time.monotonic() - begun)
    assert error.diag.message_primary == f'too many statements per second for {holder} "{tenant.name}"'
    assert f"{RATE.format(holder)} is 5" in str(error.diag.message_detail)
    time.sleep(0.2)
    next(connections).execute(statement, parameters)
    tenant.admin.execute(f"ALTER {holder} {tenant.name} RESET {RATE.format(holder)}")
    for _ in range(50):
        next(connections).execute(statement, parameters)


def test_a_quota_concerns_its_holder_and_no_superuser(tenant: Tenant) -> None:
    guest, elsewhere = tenant.connect(f"{tenant.name}_guest"), tenant.connect(database="postgres")
    superuser = tenant.connect("postgres")
    for holder, limited, free in [("role", elsewhere, guest), ("database", guest, elsewhere)]:
        tenant.limit(holder, RATE, 1)
        until_refused(lambda connection=limited: connection.execute("SELECT 1"))
        for connection in [free, superuser] * 20:
            connection.execute("SELECT 1")
        tenant.limit(holder, RATE, 0)


def test_neither_a_new_connection_nor_another_role_escapes_the_rate(tenant: Tenant) -> None:
    tenant.admin.execute(f"GRANT {tenant.name}_guest TO {tenant.name}")
    tenant.limit("role", RATE, 1)

    def run() -> None:
        with tenant.connect() as connection:
            connection.execute(f"SET ROLE {tenant.name}_guest")
            connection.execute("SELECT 1")

    until_refused(run)


def test_each_statement_of_a_string_counts(tenant: Tenant) -> None:
    connection = tenant.connect()
    connection.execute("CREATE TABLE t (n int)")
    tenant.limit("role", RATE, 1)
    with pytest.raises(errors.ConfigurationLimitExceeded):
        connection.execute("SET timezone = 'UTC'" + "; INSERT INTO t VALUES (1)" * 100)
    assert value(tenant.connect("postgres"), "SELECT count(*) FROM t") == 0


def test_transactions_end_whatever_the_quotas(tenant: Tenant) -> None:
    committing, failing = tenant.connect(), tenant.connect()
    committing.execute("CREATE TABLE t (n int)")
    committing.execute("BEGIN; INSERT INTO t VALUES (1)")
    failing.execute("BEGIN; INSERT INTO t VALUES (2); SAVEPOINT a; INSERT INTO t VALUES (3)")
    tenant.limit("role", RATE, 1)
    until_refused(lambda: failing.execute("SELECT 1"))
    with pytest.raises(errors.InFailedSqlTransaction):
        failing.execute("SELECT 1")
    tenant.limit("role", MEMORY, "1kB")
    failing.execute("ROLLBACK TO a", prepare=True)
    failing.execute("ROLLBACK", prepare=True)
    committing.execute("COMMIT", prepare=True)
    assert tenant.connect("postgres").execute("SELECT n FROM t").fetchall() == [(1,)]


@pytest.mark.slow
@pytest.mark.parametrize("holder", ["role", "database"])
@pytest.mark.parametrize(
    "statement",
    [
        "SELECT cardinality(array_agg(md5(n::text))) FROM generate_series(1, 200000) n",
        "SELECT length(repeat('x', 10000000 + n)) FROM generate_series(1, 1) n",
        "INSERT INTO t SELECT n FROM generate_series(1, 50000) n",
    ],
    ids=["aggregate", "function", "transaction"],
)
def test_memory_past_the_limit_is_refused(tenant: Tenant, holder: str, statement: str) -> None:
    connection = tenant.connect()
    connection.execute("CREATE TABLE t (n int PRIMARY KEY)")
    tenant.limit(holder, MEMORY, "1MB")
    with pytest.raises(errors.OutOfMemory) as refused:
        connection.execute(statement)
    assert refused.value.diag.message_primary == f'out of memory for {holder} "{tenant.name}"'
    assert MEMORY.format(holder) in str(refused.value.diag.message_detail)
    connection.execute("INSERT INTO t VALUES (0)")
    tenant.limit(holder, MEMORY, "1GB")
    connection.execute(statement)


@pytest.mark.slow
def test_a_sort_spills_to_stay_within_the_quota(tenant: Tenant) -> None:
    connection = tenant.connect()
    tenant.limit("role", MEMORY, "8MB")
    assert "spilled_bytes" in str(connection.execute(f"EXPLAIN ANALYZE {LARGE_SORT}").fetchall())


def test_sessions_share_the_memory_of_their_database(tenant: Tenant) -> None:
    tenant.limit("database", MEMORY, "256kB")
    holding, other = tenant.connect(), tenant.connect(f"{tenant.name}_guest")
    with pytest.raises(errors.OutOfMemory):
        for number in range(100):
            holding.execute(f"PREPARE p{number} AS SELECT 1")
    with pytest.raises(errors.OutOfMemory):
        other.execute("PREPARE p AS SELECT 1")
    holding.execute("DEALLOCATE ALL")
    other.execute("PREPARE p AS SELECT 1")


def test_indexes_over_expressions_serve_sessions_with_a_memory_quota(tenant: Tenant) -> None:
    connection = tenant.connect()
    connection.execute("CREATE TABLE t (name text, v vector(2)); CREATE INDEX lowered ON t (lower(name))")
    connection.execute("CREATE INDEX halves ON t USING hnsw ((v::halfvec(2)) halfvec_l2_ops)")
    connection.execute("INSERT INTO t SELECT 'N' || n, ARRAY[n, 0]::vector FROM generate_series(1, 100) n")
    queries = [
        "SELECT v FROM t WHERE lower(name) = 'n7'",
        "SELECT name FROM t ORDER BY v::halfvec(2) <-> '[7,0]' LIMIT 1",
    ]
    statements = [prefix + query for query in queries for prefix in ["", "EXPLAIN "]]
    before = [connection.execute(statement).fetchall() for statement in statements]
    tenant.limit("role", MEMORY, "64MB")
    for session in [connection, tenant.connect()]:
        assert [session.execute(statement).fetchall() for statement in statements] == before


def test_only_superusers_change_quotas(tenant: Tenant) -> None:
    for holder in ["role", "database"]:
        tenant.limit(holder, MEMORY, "64MB")
    connection = tenant.connect()
    for holder in ["role", "database"]:
        name = MEMORY.format(holder)
        for change in [f"SET {name} = 0", f"RESET {name.upper()}", f"SET {name} TO DEFAULT"]:
            with pytest.raises(errors.InsufficientPrivilege):
                connection.execute(f"ALTER {holder} {tenant.name} {change}")
        for statement in [f"SET {name} = 0", f"SELECT set_config('{name}', '0', false)"]:
            with pytest.raises(errors.CantChangeRuntimeParam):
                connection.execute(statement)
        with pytest.raises(psycopg.OperationalError, match="cannot be set here"):
            psycopg.connect(tenant.url(), options=f"-c {name}=0")
        connection.execute(f"ALTER {holder} {tenant.name} RESET ALL; RESET {name}; RESET ALL")
        assert value(connection, f"SHOW {name}") == "64MB"
        assert value(connection, f"SELECT setting FROM pg_settings WHERE name = '{name}'") == "65536"
        tenant.admin.execute(f"ALTER {holder} {tenant.name} RESET ALL")
        assert value(connection, f"SHOW {name}") == "0"


def test_a_quota_is_set_for_its_holder_with_a_valid_value(tenant: Tenant) -> None:
    role, database = MEMORY.format("role"), MEMORY.format("database")
    for statement in [
        f"ALTER ROLE {tenant.name} SET {database} = 1",
        f"ALTER DATABASE {tenant.name} SET {role} = 1",
        f"ALTER ROLE {tenant.name} IN DATABASE {tenant.name} SET {role} = 1",
    ]:
        with pytest.raises(errors.CantChangeRuntimeParam):
            tenant.admin.execute(statement)
    for wrong in ["-1", "much"]:
        with pytest.raises(errors.InvalidParameterValue):
            tenant.limit("role", RATE, wrong)
