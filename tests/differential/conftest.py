"""The two servers, the options of the differential tests, and the report of what they find."""

import os

import pytest
from harness import runs, servers
from harness.answers import Session


def pytest_addoption(parser):
    parser.addoption("--all-statements", action="store_true", help="run every generated statement, not a sample")
    parser.addoption("--seed", type=int, default=runs.SEED, help="chooses edge values and the sample")
    parser.addoption("--sample", type=int, default=runs.sized(1_500, 10_000), help="how many generated statements run")
    parser.addoption("--queries", type=int, default=runs.sized(200, 1_500), help="how many random queries run")
    parser.addoption("--schedules", type=int, default=runs.sized(50, 3_000), help="how many random schedules run")
    parser.addoption("--migrations", type=int, default=runs.sized(10, 500), help="how many random sequences of DDL run")
    parser.addoption("--topic", help="run every generated statement whose topic has this in it")
    parser.addoption("--open", help="a file to which the lines for open.txt are added")
    parser.addoption("--differences", help="a file for every difference found, explained or not")


@pytest.fixture(scope="module")
def reference_server():
    """PostgreSQL 16.14 with pgvector 0.8.5, of the tests' own, or the one that QUIVER_REFERENCE_DSN names."""
    if given := os.environ.get("QUIVER_REFERENCE_DSN"):
        yield servers.at(given)
        return
    with servers.pgvector(fsync="off") as started:
        yield started


@pytest.fixture(scope="module")
def reference(reference_server):
    return Session(reference_server.url())


@pytest.fixture(scope="module")
def quiver(server):
    servers.create_extension(server)
    return Session(server.url())
