"""Runs the specs of PostgreSQL 15's isolation tests against Quiver, and compares the output with the expected one.

    apt-get source postgresql-15
    target/clients/bin/python bench/isolation.py PROGRAM postgresql-15-*/src/test/isolation [--specs eval-plan-qual]

A spec agrees if the same steps wait, return the same rows and fail. The wording of errors and all notices are ignored. Each spec gets a
new database. The differences are written to the output directory.
"""

import argparse
import difflib
import re
import subprocess
from pathlib import Path

import psycopg
from harness import servers

SPEC_SECONDS = 90
# A spec can leave a transaction open that would have failed in PostgreSQL, and its teardown must not wait for that forever.
ENVIRONMENT = {"PGOPTIONS": "-c lock_timeout=4s"}
MESSAGE = re.compile(r"^(\w+: )?(NOTICE|WARNING|DETAIL|HINT|CONTEXT): ")


def without_notices(output: str) -> list[str]:
    return [line.rstrip() for line in output.splitlines() if not MESSAGE.match(line)]


def comparable(output: str) -> list[str]:
    return [re.sub(r"ERROR: .*", "ERROR", line) for line in without_notices(output)]


def run(server: servers.Server, tester: Path, spec: Path) -> str:
    with psycopg.connect(server.url(), autocommit=True) as admin:
        admin.execute("DROP DATABASE IF EXISTS isolation WITH (FORCE)")
        admin.execute("CREATE DATABASE isolation")
    target = psycopg.conninfo.make_conninfo(server.url(), dbname="isolation")
    with spec.open() as steps:
        try:
            return subprocess.run(
                [tester, target],
                stdin=steps,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
                check=False,
                timeout=SPEC_SECONDS,
                env=ENVIRONMENT,
            ).stdout
        except subprocess.TimeoutExpired:
            return "The spec has not finished."


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", help="a quiver binary")
    parser.add_argument("directory", type=Path, help="src/test/isolation in PostgreSQL's source")
    parser.add_argument("--specs", nargs="+", metavar="NAME", help="run only these specs")
    tester = "/usr/lib/postgresql/15/lib/pgxs/src/test/isolation/isolationtester"
    parser.add_argument("--tester", type=Path, default=tester, help="PostgreSQL's isolationtester")
    parser.add_argument("--output", type=Path, default="bench/out/isolation", help="directory for the differences")
    arguments = parser.parse_args()

    names = arguments.specs or re.findall(r"(?m)^test: (\S+)", (arguments.directory / "isolation_schedule").read_text())
    arguments.output.mkdir(parents=True, exist_ok=True)
    agreeing = 0
    with servers.quiver(arguments.program, has_nodes=False) as server:
        for name in names:
            output = run(server, arguments.tester, arguments.directory / "specs" / f"{name}.spec")
            files = sorted((arguments.directory / "expected").glob(f"{name}[._]*"))
            found, expected = (comparable(output), [comparable(file.read_text()) for file in files])
            report = arguments.output / f"{name}.diff"
            report.unlink(missing_ok=True)
            if found in expected:
                agreeing += 1
                continue
            lines = difflib.unified_diff(
                without_notices(files[0].read_text()), without_notices(output), n=12, lineterm=""
            )
            report.write_text("\n".join(lines))
            print(f"{name} differs", flush=True)
    print(f"{agreeing} of {len(names)} specs agree.")


if __name__ == "__main__":
    main()
