"""Small inputs that real tools and applications send: migration tools, ORMs, BI tools, dumps. Beside each is PostgreSQL's answer."""

import pathlib
import subprocess

import pytest

HERE = pathlib.Path(__file__).parent
SECONDS = 120

# Inputs that ask for what is missing, and the area that is to give it. One that passes fails the test here until its name is taken off the list.
MISSING = {
    "ctid": "system columns",
    "select-into": "temporary tables",
    "merge": "MERGE",
    "queries-upserts-by-merge": "MERGE",
    "setting-after-its-transaction": "settings",
    "temp-table": "temporary tables",
}


def names() -> list:
    return [
        pytest.param(name, marks=pytest.mark.xfail(strict=True, reason=MISSING[name]) if name in MISSING else ())
        for name in sorted(path.stem for path in HERE.glob("*.sql"))
    ]


@pytest.mark.parametrize("name", names())
def test_answers_are_those_of_postgresql(server, name: str) -> None:
    run = subprocess.run(
        [HERE / "run", str(server.port), f"{name}.sql"],
        check=False,
        text=True,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        timeout=SECONDS,
    )
    assert run.returncode == 0, run.stdout
