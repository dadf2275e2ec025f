"""Makes the wheel's module importable from the checkout, for the tests and for the processes that they start."""

import os
import sys
from pathlib import Path

import pytest

SOURCE = str(Path(__file__).resolve().parents[2] / "packaging" / "wheel")
sys.path.insert(0, SOURCE)


@pytest.fixture(autouse=True)
def importable(monkeypatch):
    assert os.environ.get("QUIVER_BIN"), "QUIVER_BIN must name the server's binary"
    monkeypatch.setenv("PYTHONPATH", SOURCE)
