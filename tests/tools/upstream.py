"""Runs a library's own tests from its source distribution, and compares their failures with a list of known ones."""

import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

# `tests/tools/install` unpacks the source distribution into the application's environment.
SOURCE = Path(sys.prefix) / "source"


def run(*arguments: str | Path, cwd: Path) -> str:
    """Runs Python, and prints and returns its output. Both test runners exit with 1 if a test fails."""
    done = subprocess.run(
        [sys.executable, *arguments], cwd=cwd, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False
    )
    print(done.stdout, flush=True)
    assert done.returncode in (0, 1), f"the test runner exited with {done.returncode}"
    return done.stdout


def check_failures(failures: Iterable[str], listing: Path) -> None:
    """Requires that exactly the listed tests have failed, so that a fix also shortens the list."""
    failed = set(failures)
    known = {line for line in listing.read_text().splitlines() if line and not line.startswith("#")}
    problems = [f"{test} failed" for test in sorted(failed - known)]
    problems += [f"{test} did not fail; remove it from {listing.name}" for test in sorted(known - failed)]
    assert not problems, "\n".join(problems)
