"""The binary that the manual is checked against."""

import os

import pytest


@pytest.fixture(scope="session")
def binary() -> str:
    given = os.environ.get("QUIVER_BIN")
    if not given:
        pytest.fail("QUIVER_BIN must name the server's binary")
    return os.path.abspath(given)
