"""Small inputs that real tools and applications send: migration tools, ORMs, BI tools, dumps. Beside each is PostgreSQL's answer."""

import pathlib
import subprocess

import pytest

HERE = pathlib.Path(__file__).parent
SECONDS = 300


@pytest.mark.parametrize("name", sorted(path.stem for path in HERE.glob("*.sql")))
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
