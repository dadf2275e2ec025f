"""Empties the server between the tests with real clients."""

import psycopg
import pytest

KINDS = {"v": "VIEW", "r": "TABLE", "p": "TABLE", "m": "MATERIALIZED VIEW", "S": "SEQUENCE"}
# This runs before every test. A join or further conditions would triple the time to plan it.
OWN_RELATIONS = "SELECT relkind::text, relnamespace::regnamespace::text, relname FROM pg_class WHERE oid >= 16384"


@pytest.fixture(scope="module")
def admin(server):
    with psycopg.connect(server.url(), autocommit=True) as connection:
        yield connection


@pytest.fixture(autouse=True)
def empty_database(admin):
    """Drops what the test before left behind, also if it failed."""
    admin.execute("CREATE EXTENSION IF NOT EXISTS vector")
    for kind, schema, name in sorted(admin.execute(OWN_RELATIONS), reverse=True):
        if kind in KINDS and not name.startswith("pg_stat_statements"):
            # Dropping a table drops the sequences that it owns.
            admin.execute(f'DROP {KINDS[kind]} IF EXISTS {schema}."{name}" CASCADE')
