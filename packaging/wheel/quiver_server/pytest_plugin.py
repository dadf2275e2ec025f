"""The pytest fixtures of the wheel: one server for the session, and an empty database for each test that uses one."""

from __future__ import annotations

import uuid
from collections.abc import Iterator
from typing import Any

import psycopg
import pytest

from ._server import Server


@pytest.fixture(scope="session")
def quiver_instance(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """A Quiver server in a temporary directory, which the tests of the session share."""
    with Server(tmp_path_factory.mktemp("quiver")) as server:
        yield server


@pytest.fixture
def _quiver_dbname(quiver_instance: Server) -> Iterator[str]:
    name = f"test_{uuid.uuid4().hex}"
    with quiver_instance.connect(autocommit=True) as admin:
        admin.execute(f"CREATE DATABASE {name}")
        yield name
        admin.execute(f"DROP DATABASE {name} WITH (FORCE)")


@pytest.fixture
def quiver_db(quiver_instance: Server, _quiver_dbname: str) -> Iterator[psycopg.Connection[Any]]:
    """A psycopg connection in autocommit mode to this test's empty Quiver database."""
    connection = quiver_instance.connect(dbname=_quiver_dbname, autocommit=True)
    yield connection
    connection.close()


@pytest.fixture
def quiver_url(quiver_instance: Server, _quiver_dbname: str) -> str:
    """The SQLAlchemy URL of this test's empty Quiver database."""
    return quiver_instance.url(dbname=_quiver_dbname)
