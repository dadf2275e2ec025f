"""Checks for what a test run cannot install by itself, so that a missing program is reported before anything is built."""

import importlib.util
import os
import shutil
import subprocess
import sys
import tempfile

from .paths import TARGET

# What the tests write to the temporary directory while they run.
TEMPORARY_BYTES = 5 << 30


def works(*command: str) -> bool:
    """Whether a command exists and succeeds. Some programs, such as Debian's pgbench, are wrappers that may find nothing to run."""
    try:
        return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False).returncode == 0
    except OSError:
        return False


def missing(needs_packages: bool) -> list[str]:
    """Each problem with its remedy. `needs_packages` says whether the run installs Python packages."""
    problems = []
    if sys.platform != "linux":
        problems.append("The tests run only on Linux.")
    if not works("cargo", "--version"):
        problems.append("cargo is missing or does not run. Install Rust with rustup (https://rustup.rs).")
    else:
        for command, component in [("fmt", "rustfmt"), ("clippy", "clippy")]:
            if not works("cargo", command, "--version"):
                problems.append(f"{component} is missing. Run `rustup component add {component}`.")
    if not works("cc", "--version"):
        problems.append("A C compiler is missing (apt-get install build-essential).")
    if needs_packages and not importlib.util.find_spec("ensurepip"):
        problems.append("Python cannot create virtual environments (apt-get install python3-venv).")
    existing = next(path for path in [TARGET, *TARGET.parents] if os.path.exists(path))
    if not os.access(existing, os.W_OK):
        problems.append(f"{existing} is not writable. Set CARGO_TARGET_DIR to a directory of your own.")
    if shutil.disk_usage(tempfile.gettempdir()).free < TEMPORARY_BYTES:
        problems.append(
            f"{tempfile.gettempdir()} has less than {TEMPORARY_BYTES >> 30} GB free. Set TMPDIR to a larger directory."
        )
    return problems
