"""Small inputs that real tools and applications send: migration tools, ORMs, BI tools, dumps. Beside each is PostgreSQL's answer."""

import os
import pathlib
import subprocess
import zlib

import pytest
from harness import runs

HERE = pathlib.Path(__file__).parent
SECONDS = 300
# Each of these takes more than four seconds.
SLOW = {
    "arrays-of-single-rows",
    "exists-with-a-further-condition",
    "expansions-of-long-values",
    "functions-of-many-rows",
    "indexes-across-types",
    "joins-by-ranges",
    "late-columns",
    "lateral-in-pieces",
    "lateral-sets-joined-by-key",
    "lateral-sorts-by-distance",
    "limits-from-outer-rows",
    "long-chains-of-conditions",
    "loops-of-many-rows",
    "order-of-calls",
    "order-of-function-rows",
    "routines-in-queries",
    "routines-in-writes",
    "series-in-pieces",
    "subqueries-for-many-rows",
}
SLOW_WITHOUT_OPTIMIZATIONS = {
    "functions-of-many-rows",
    "indexes-across-types",
    "joins-by-ranges",
    "keys-in-subqueries",
    "loops-of-many-rows",
    "routines-in-queries",
}


def is_in_this_run(name: str) -> bool:
    """Without optimizations, a usual run has a share of the quick cases. A checksum selects them, so a new case moves no other."""
    if runs.IS_LONG or os.environ.get("QUIVER_TEST_TOPOLOGY") != "unoptimized":
        return True
    return name not in SLOW_WITHOUT_OPTIMIZATIONS and zlib.crc32(name.encode()) % (10 if runs.SKIPS_SLOW else 2) == 0


NAMES = sorted(path.stem for path in HERE.glob("*.sql") if is_in_this_run(path.stem))


@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=pytest.mark.slow(share=4)) if name in SLOW else name for name in NAMES]
)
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
