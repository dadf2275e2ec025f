"""A database of a released version keeps its open access until an administrator revokes grants or ends it."""

import os

import psycopg
import pytest
from harness import released, servers


def state(connection: psycopg.Connection, role: str, statement: str) -> str | None:
    """The SQLSTATE with which a statement fails for a role, or None. The statement is rolled back."""
    try:
        with connection.transaction(force_rollback=True):
            connection.execute(f"SET LOCAL ROLE {role}")
            connection.execute(statement)
    except psycopg.Error as error:
        return error.sqlstate
    return None


def connect(server: servers.Server, database: str = "quiver") -> psycopg.Connection:
    return psycopg.connect(server.url(), dbname=database, autocommit=True)


USES = [
    "SELECT count(*) FROM app.docs",
    "INSERT INTO fresh (body) VALUES ('a')",
    "ALTER TABLE fresh ADD COLUMN more int",
    "DROP TABLE fresh",
    "CREATE TABLE app.another (id int)",
    "CREATE TABLE another (id int)",
    "CREATE SCHEMA another",
    "CREATE SCHEMA AUTHORIZATION maker",
    "SELECT count(*) FROM pg_authid",
    "CHECKPOINT",
]


# Later releases check privileges from the start.
@pytest.mark.slow
@pytest.mark.parametrize("version", ["cbaf92c", "639e159", "2da26a9"])
def test_roles_keep_their_access_until_the_database_is_tightened(tmp_path, version):
    released.unpack(released.ARCHIVES / version / "stopped.tar.xz", tmp_path)
    with servers.quiver(os.environ["QUIVER_BIN"], str(tmp_path)) as server, connect(server) as admin:
        admin.execute("CREATE ROLE maker; CREATE ROLE later")
        admin.execute("SET ROLE maker; CREATE TABLE fresh (id serial, body text); RESET ROLE")
        for role in ["reader", "later"]:
            assert [state(admin, role, use) for use in USES] == [None] * len(USES)
        assert admin.execute("SELECT relacl FROM pg_class WHERE relname = 'fresh'").fetchone() == (
            ["maker=arwdDxt/maker", "=arwdDxt/maker"],
        )
        admin.execute("CREATE DATABASE still_open")

        admin.execute("GRANT SELECT ON fresh TO reader")
        admin.execute("ALTER DATABASE quiver OPEN_ACCESS false")
        admin.execute("CREATE DATABASE closed")
    with servers.quiver(os.environ["QUIVER_BIN"], str(tmp_path)) as server, connect(server) as admin:
        for role in ["reader", "later"]:
            assert [state(admin, role, use) for use in USES] == ["42501"] * len(USES)
        assert [state(admin, role, "SELECT * FROM fresh") for role in ["reader", "maker", "later"]] == [
            None,
            None,
            "42501",
        ]
        assert admin.execute("SELECT count(*) FROM pg_default_acl").fetchone() == (0,)
        for database, expected in [("still_open", None), ("closed", "42501")]:
            with connect(server, database) as other:
                assert state(other, "later", "CREATE TABLE t (id int)") == expected


def test_the_grants_of_open_access_can_be_revoked_one_by_one():
    with servers.quiver(os.environ["QUIVER_BIN"], options=["--open-access"]) as server, connect(server) as admin:
        admin.execute(
            "CREATE ROLE other; CREATE SCHEMA s; CREATE TABLE s.t (id int); CREATE TABLE u (id int); CREATE TABLE w (id int)"
        )
        assert state(admin, "other", "DROP SCHEMA s CASCADE") is None
        assert state(admin, "other", "COMMENT ON DATABASE postgres IS 'open'") is None
        assert state(admin, "other", "CREATE SCHEMA AUTHORIZATION postgres CREATE VIEW v AS SELECT 1") == "42501"
        admin.execute("REVOKE DELETE ON s.t FROM PUBLIC")
        assert state(admin, "other", "SELECT * FROM s.t") is None
        for use in ["DELETE FROM s.t", "DROP TABLE s.t", "ALTER TABLE s.t OWNER TO other", "DROP SCHEMA s CASCADE"]:
            assert state(admin, "other", use) == "42501", use

        admin.execute("CREATE VIEW shown AS SELECT id FROM u")
        assert state(admin, "other", "CREATE OR REPLACE VIEW shown AS SELECT id FROM w") is None
        assert state(admin, "other", "CREATE OR REPLACE VIEW shown AS SELECT id FROM s.t") == "42501"

        admin.execute("ALTER TABLE w ENABLE ROW LEVEL SECURITY")
        assert state(admin, "other", "ALTER TABLE w DISABLE ROW LEVEL SECURITY") == "42501"

        mine = "SELECT defaclacl FROM pg_default_acl WHERE defaclrole = current_user::regrole AND defaclobjtype = 'r'"
        assert admin.execute(mine).fetchall() == [(["=arwdDxt/postgres", "postgres=arwdDxt/postgres"],)]
        admin.execute("ALTER DEFAULT PRIVILEGES REVOKE ALL ON TABLES FROM PUBLIC; CREATE TABLE v (id int)")
        assert admin.execute(mine).fetchall() == []
        assert [state(admin, "other", f"SELECT * FROM {table}") for table in "uv"] == [None, "42501"]
        admin.execute("DROP ROLE other")
