"""Runs the programs that `install` has put beside this Python."""

import contextlib
import pathlib
import subprocess
import sys
import time
from collections.abc import Callable, Iterator

import psycopg

TOOLS = pathlib.Path(sys.executable).parent
ROOT = pathlib.Path(__file__).resolve().parents[2]
PACKAGING = ROOT / "packaging"
PATIENCE = 180


def run(program: str, *arguments, **options) -> str:
    """The output of a program that has to succeed."""
    done = subprocess.run([TOOLS / program, *arguments], check=False, capture_output=True, text=True, **options)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@contextlib.contextmanager
def running(command: list, log: pathlib.Path, **options) -> Iterator[subprocess.Popen]:
    with log.open("a") as output, subprocess.Popen(command, stdout=output, stderr=output, **options) as process:
        try:
            yield process
        finally:
            process.kill()


def eventually(attempt: Callable):
    """The first result that is true. A server that is still starting may refuse the attempts before it."""
    deadline = time.monotonic() + PATIENCE
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError, psycopg.OperationalError):
            if result := attempt():
                return result
        time.sleep(0.25)
    result = attempt()
    assert result
    return result
