"""Migration tools and frameworks, each from an empty database to rows and back down. Every test has a database of its own."""

import dataclasses
import os
from collections.abc import Iterator

import psycopg
import pytest
from harness import servers

# Runs beside each other on one server do not share it.
DATABASE = f"tool_{os.getpid()}"


@pytest.fixture
def database(server: servers.Server) -> Iterator[servers.Server]:
    """An empty database on the server."""
    with psycopg.connect(server.url(), autocommit=True) as connection:
        connection.execute(f"DROP DATABASE IF EXISTS {DATABASE} WITH (FORCE)")
        connection.execute(f"CREATE DATABASE {DATABASE}")
        yield dataclasses.replace(server, database=DATABASE)
        connection.execute(f"DROP DATABASE {DATABASE} WITH (FORCE)")
