"""Two sessions change one thing: the first in a transaction, the second meanwhile, so that it may have to wait. What both were told is done is there
afterwards, and what the second did rests on what the first left.

The answers are PostgreSQL's but for the waits that it ends with an error of its own (a duplicate key in a system catalog, "tuple concurrently
updated") or by leaving something behind.
"""

import os
import threading
from dataclasses import dataclass

import psycopg
import pytest
from harness import waiting

DONE = None

COLUMNS = "SELECT string_agg(column_name, ',' ORDER BY ordinal_position) FROM information_schema.columns WHERE table_name = 'two'"
INDEXES = "SELECT count(*) FROM pg_indexes WHERE tablename = 'two'"
ROWS = "SELECT count(*) FROM two"
TABLES = "SELECT string_agg(relname, ',' ORDER BY relname) FROM pg_class WHERE relname IN ('two', 'three')"
VIEWS = "SELECT count(*) FROM pg_views WHERE viewname = 'race_view'"
SEQUENCE = "SELECT increment_by, max_value, cycle FROM pg_sequences WHERE sequencename = 'race_sequence'"
SCHEMA = "SELECT count(*) FROM pg_namespace WHERE nspname = 'race_schema'"
ROLE = "SELECT rolcreatedb, rolcreaterole FROM pg_roles WHERE rolname = 'race_role'"
SETTINGS = "SELECT array_agg(s ORDER BY s) FROM pg_db_role_setting, unnest(setconfig) s"
OWNER = "SELECT tableowner = 'race_role' FROM pg_tables WHERE tablename = 'two'"
MEMBERS = "SELECT count(*) FROM pg_auth_members m JOIN pg_roles r ON r.oid = m.member WHERE r.rolname = 'race_member'"


@dataclass(frozen=True)
class Race:
    first: str
    second: str
    question: str
    # The second's SQLSTATE, and the answer to the question afterwards.
    outcome: tuple
    # The same of PostgreSQL, where that has an error of its own.
    postgresql: tuple = ()
    before: str = ""
    end: str = "COMMIT"

    def __str__(self) -> str:
        return f"{self.first} | {self.second}"


TABLE_RACES = [
    Race("ALTER TABLE two ADD COLUMN b int", "ALTER TABLE two ADD COLUMN c int", COLUMNS, (DONE, "a,b,c")),
    Race("ALTER TABLE two ADD COLUMN b int", "ALTER TABLE two ADD COLUMN c int", COLUMNS, (DONE, "a,c"), end="ROLLBACK"),
    Race("ALTER TABLE two ADD COLUMN b int", "ALTER TABLE two ADD COLUMN b text", COLUMNS, ("42701", "a,b")),
    Race("ALTER TABLE two ADD COLUMN b int DEFAULT 7", "ALTER TABLE two DROP COLUMN a", "SELECT sum(b) FROM two", (DONE, 14)),
    Race("CREATE INDEX ON two (a)", "ALTER TABLE two ADD COLUMN c int", INDEXES, (DONE, 1)),
    Race("CREATE UNIQUE INDEX two_i ON two (a)", "CREATE INDEX two_i ON two (a)", INDEXES, ("42P07", 1), ("23505", 1)),
    Race("CREATE INDEX two_i ON two (a)", "DROP TABLE two", TABLES, (DONE, None)),
    Race("DROP INDEX two_i", "ALTER INDEX two_i RENAME TO two_j", INDEXES, ("42P01", 0), before="CREATE INDEX two_i ON two (a)"),
    Race("ALTER TABLE two RENAME COLUMN a TO b", "CREATE INDEX ON two (a)", INDEXES, ("42703", 0)),
    Race("ALTER TABLE two ADD CONSTRAINT p CHECK (a > 0)", "ALTER TABLE two ADD CONSTRAINT q CHECK (a < 9)", "SELECT count(*) FROM pg_constraint WHERE conname IN ('p', 'q')", (DONE, 2)),
    Race("ALTER TABLE two ALTER COLUMN a TYPE text", "ALTER TABLE two ADD COLUMN c int", "SELECT min(a) || pg_typeof(min(a)) FROM two", (DONE, "1text")),
    Race("ALTER TABLE two ALTER COLUMN a SET DEFAULT 5", "ALTER TABLE two ALTER COLUMN a SET NOT NULL", "SELECT column_default || is_nullable FROM information_schema.columns WHERE table_name = 'two'", (DONE, "5NO")),
    Race("TRUNCATE two", "ALTER TABLE two ADD COLUMN c int", ROWS, (DONE, 0)),
    Race("TRUNCATE two", "ALTER TABLE two ALTER COLUMN a TYPE bigint USING a / 0", ROWS, (DONE, 0)),
    Race("TRUNCATE two", "INSERT INTO two VALUES (5)", ROWS, (DONE, 1)),
    Race("TRUNCATE two; INSERT INTO two VALUES (7)", "DELETE FROM two", ROWS, (DONE, 0)),
    Race("DROP TABLE two", "ALTER TABLE two ADD COLUMN c int", TABLES, ("42P01", None)),
    Race("DROP TABLE two", "DROP TABLE two", TABLES, ("42P01", None)),
    Race("DROP TABLE two", "DROP TABLE IF EXISTS two", TABLES, (DONE, None)),
    Race("DROP TABLE two", "TRUNCATE two", TABLES, ("42P01", None)),
    Race("DROP TABLE two", "INSERT INTO two VALUES (3)", TABLES, ("42P01", None)),
    Race("DROP TABLE two", "COMMENT ON TABLE two IS 'gone'", TABLES, ("42P01", None)),
    Race("DROP TABLE two; CREATE TABLE two (b int)", "ALTER TABLE two ADD COLUMN c int", COLUMNS, (DONE, "b,c")),
    Race("ALTER TABLE two RENAME TO three", "ALTER TABLE two ADD COLUMN c int", TABLES, ("42P01", "three")),
    Race("ALTER TABLE two RENAME TO three", "CREATE TABLE three (b int)", TABLES, ("42P07", "three"), ("23505", "three")),
    Race("CREATE TABLE three (a int)", "CREATE TABLE three (b int)", TABLES, ("42P07", "three,two"), ("23505", "three,two")),
    Race("CREATE TABLE three (a int)", "ALTER TABLE two RENAME TO three", TABLES, ("42P07", "three,two"), ("23505", "three,two")),
    Race("CREATE TABLE three (a int)", "CREATE TABLE three (b int)", TABLES, (DONE, "three,two"), end="ROLLBACK"),
    Race("CREATE TABLE three (a int)", "CREATE TABLE three AS SELECT a FROM two", TABLES, ("42P07", "three,two"), ("23505", "three,two")),
    Race("INSERT INTO two VALUES (NULL)", "ALTER TABLE two ALTER COLUMN a SET NOT NULL", ROWS, ("23502", 3)),
    Race("INSERT INTO two VALUES (NULL)", "ALTER TABLE two ADD PRIMARY KEY (a)", ROWS, ("23502", 3)),
    Race("INSERT INTO two VALUES (3)", "ALTER TABLE two ADD COLUMN b int NOT NULL", ROWS, ("23502", 1), before="DELETE FROM two"),
    Race("INSERT INTO two VALUES (-1)", "ALTER TABLE two ADD CHECK (a > 0)", ROWS, ("23514", 3)),
    Race("INSERT INTO two VALUES (1)", "CREATE UNIQUE INDEX ON two (a)", ROWS, ("23505", 3)),
    Race("INSERT INTO two VALUES (0)", "ALTER TABLE two ALTER COLUMN a TYPE int USING 1 / a", ROWS, ("22012", 3)),
    Race("INSERT INTO two VALUES (3)", "ALTER TABLE two ALTER COLUMN a TYPE text", "SELECT string_agg(a, ',' ORDER BY a) FROM two", (DONE, "1,2,3")),
    Race("DELETE FROM two", "ALTER TABLE two ADD CHECK (a > 5)", ROWS, (DONE, 0)),
    Race("CREATE UNIQUE INDEX ON two (a)", "INSERT INTO two VALUES (1)", ROWS, ("23505", 2)),
    Race("ALTER TABLE two ALTER COLUMN a SET NOT NULL", "INSERT INTO two VALUES (NULL)", ROWS, ("23502", 2)),
    Race("ALTER TABLE two ADD COLUMN b int DEFAULT 4", "INSERT INTO two VALUES (3)", "SELECT sum(b) FROM two", (DONE, 12)),
]

VIEW = "CREATE VIEW race_view AS SELECT a FROM two"
VIEW_RACES = [
    Race("DROP TABLE two", VIEW, VIEWS, ("42P01", 0)),
    Race("ALTER TABLE two RENAME COLUMN a TO b", VIEW, VIEWS, ("42703", 0)),
    Race(VIEW, "DROP TABLE two", VIEWS, ("2BP01", 1)),
    Race(VIEW, "DROP TABLE two CASCADE", VIEWS, (DONE, 0)),
    Race(VIEW, VIEW, VIEWS, ("42P07", 1), ("23505", 1)),
    Race("DROP VIEW race_view", "CREATE OR REPLACE VIEW race_view AS SELECT a, a AS b FROM two", VIEWS, (DONE, 1), before=VIEW),
    Race("CREATE OR REPLACE VIEW race_view AS SELECT a, a AS b FROM two", "CREATE OR REPLACE VIEW race_view AS SELECT a FROM two", VIEWS, ("42P16", 1), before=VIEW),
    Race("DROP VIEW race_view", "DROP VIEW race_view", VIEWS, ("42P01", 0), before=VIEW),
]

SEQUENCE_RACES = [
    Race("ALTER SEQUENCE race_sequence INCREMENT 10", "ALTER SEQUENCE race_sequence MAXVALUE 500", SEQUENCE, (DONE, (10, 500, False))),
    Race("DROP SEQUENCE race_sequence", "ALTER SEQUENCE race_sequence CYCLE", SEQUENCE, ("42P01", None)),
    Race("CREATE TABLE three (a int)", "CREATE SEQUENCE three", TABLES, ("42P07", "three,two"), ("23505", "three,two")),
    Race("DROP TABLE two", "ALTER SEQUENCE race_sequence OWNED BY two.a", SEQUENCE, ("42P01", (1, 900, False))),
]

SCHEMA_RACES = [
    Race("CREATE TABLE race_schema.t (a int)", "DROP SCHEMA race_schema", SCHEMA, ("2BP01", 1)),
    Race("CREATE VIEW race_schema.v AS SELECT 1", "DROP SCHEMA race_schema", SCHEMA, ("2BP01", 1)),
    Race("CREATE TABLE race_schema.t (a int)", "DROP SCHEMA race_schema CASCADE", SCHEMA, (DONE, 0)),
    Race("DROP SCHEMA race_schema", "CREATE TABLE race_schema.t (a int)", SCHEMA, ("3F000", 0)),
    Race("DROP SCHEMA race_schema", "CREATE SEQUENCE race_schema.s", SCHEMA, ("3F000", 0)),
    Race("DROP SCHEMA race_schema", "DROP SCHEMA race_schema", SCHEMA, ("3F000", 0)),
    Race("ALTER SCHEMA race_schema RENAME TO race_other", "DROP SCHEMA race_schema", SCHEMA, ("3F000", 0), ("XX000", 0)),
    Race("CREATE SCHEMA race_other", "CREATE SCHEMA race_other", SCHEMA, ("42P06", 1), ("23505", 1)),
]

ROLE_RACES = [
    Race("ALTER ROLE race_role CREATEDB", "ALTER ROLE race_role CREATEROLE", ROLE, (DONE, (True, True)), ("XX000", (True, False))),
    Race("ALTER ROLE race_role CREATEDB", "ALTER ROLE race_role SET work_mem = '1MB'", ROLE, (DONE, (True, False))),
    Race("ALTER TABLE two OWNER TO race_role", "DROP ROLE race_role", OWNER, ("2BP01", True)),
    Race("DROP ROLE race_role", "ALTER TABLE two OWNER TO race_role", OWNER, ("42704", False)),
    Race("GRANT race_role TO race_member", "DROP ROLE race_role", MEMBERS, (DONE, 0)),
    Race("DROP ROLE race_role", "GRANT race_role TO race_member", MEMBERS, ("42704", 0), (DONE, 1)),
    Race("DROP ROLE race_role", "DROP ROLE race_role", ROLE, ("42704", None), ("XX000", None)),
    Race("CREATE ROLE race_other", "CREATE ROLE race_other", ROLE, ("42710", (False, False)), ("23505", (False, False))),
]

SETTING_RACES = [
    Race("ALTER ROLE race_role SET work_mem = '1MB'", "ALTER ROLE race_role SET hnsw.ef_search = 50", SETTINGS, (DONE, ["hnsw.ef_search=50", "work_mem=1MB"]), ("23505", ["work_mem=1MB"])),
    Race("ALTER DATABASE race_database SET work_mem = '1MB'", "ALTER DATABASE race_database SET hnsw.ef_search = 50", SETTINGS, (DONE, ["hnsw.ef_search=50", "work_mem=1MB"]), ("23505", ["work_mem=1MB"])),
    Race("ALTER DATABASE race_database SET work_mem = '1MB'", "ALTER DATABASE race_database CONNECTION LIMIT 5", SETTINGS, (DONE, ["work_mem=1MB"])),
    Race("ALTER ROLE race_role IN DATABASE race_database SET work_mem = '1MB'", "DROP DATABASE race_database", SETTINGS, (DONE, None)),
    Race("ALTER DATABASE race_database RENAME TO race_renamed", "ALTER DATABASE race_database CONNECTION LIMIT 5", "SELECT datconnlimit FROM pg_database WHERE datname = 'race_renamed'", ("3D000", -1), ("XX000", -1)),
]


@pytest.fixture
def clean(admin):
    def drop() -> None:
        for name in ["race_database", "race_renamed"]:
            admin.execute(f"DROP DATABASE IF EXISTS {name}")
        admin.execute("DROP VIEW IF EXISTS race_view; DROP SEQUENCE IF EXISTS race_sequence")
        admin.execute("DROP SCHEMA IF EXISTS race_schema CASCADE; DROP SCHEMA IF EXISTS race_other CASCADE")
        admin.execute("DROP TABLE IF EXISTS two, three CASCADE")
        admin.execute("DROP ROLE IF EXISTS race_role, race_other, race_member")

    drop()
    yield
    drop()


@pytest.mark.slow(share=37)
@pytest.mark.parametrize(
    "race", TABLE_RACES + VIEW_RACES + SEQUENCE_RACES + SCHEMA_RACES + ROLE_RACES + SETTING_RACES, ids=str
)
def test_both_are_there(server, admin, clean, race):
    admin.execute("CREATE TABLE two (a int); INSERT INTO two VALUES (1), (2)")
    admin.execute("CREATE SEQUENCE race_sequence MAXVALUE 900; CREATE SCHEMA race_schema; CREATE ROLE race_role; CREATE ROLE race_member")
    if "race_database" in race.first:
        admin.execute("CREATE DATABASE race_database")
    if race.before:
        admin.execute(race.before)
    outcome = []
    with (
        psycopg.connect(server.url(), autocommit=True) as one,
        psycopg.connect(server.url(), autocommit=True) as other,
    ):
        other.execute(f"SET statement_timeout = '{waiting.PATIENCE}s'")

        def run() -> None:
            try:
                other.execute(race.second)
                outcome.append(DONE)
            except psycopg.Error as error:
                outcome.append(error.sqlstate)

        one.execute("BEGIN")
        one.execute(race.first)
        second = threading.Thread(target=run)
        second.start()
        pid = other.info.backend_pid
        waiting.until("the second session waits or is done", lambda: outcome or waiting.is_blocked(admin, pid))
        one.execute(race.end)
        second.join()
    found = admin.execute(race.question).fetchone()
    found = found[0] if found and len(found) == 1 else found
    is_postgresql = "QUIVER_TEST_DSN" in os.environ
    assert (outcome[0], found) == (race.postgresql if is_postgresql and race.postgresql else race.outcome)
