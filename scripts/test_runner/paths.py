"""Where the sources are, and where a test run keeps what it builds and installs."""

import os
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TARGET = (ROOT / os.environ.get("CARGO_TARGET_DIR", "target")).resolve()
BINARIES = TARGET / "debug"
LOGS = TARGET / "test-logs"
# The virtual environment of the Python suites.
VENV = TARGET / "clients"
# The clients that the machine lacks, and the npm packages.
INSTALLED = TARGET / "installed"
