"""Counts the instructions that the server spends on the commonest statements, under callgrind: a guard against slower code that no clock disturbs.

    target/bench/bin/python bench/statement_instructions.py PROGRAM [--keep]

Fails if one takes over a tenth more than bench/statement_instructions.json says; `--keep` writes the counts there. They are those of the program of
`cargo build --release`. Needs valgrind (Debian: valgrind).
"""

import argparse
import errno
import json
import pathlib
import re
import subprocess
import sys
import tempfile

import everyday
import psycopg
import pyseccomp
from harness import servers

KEPT = pathlib.Path(__file__).with_suffix(".json")
NAMES = ["a row by its key", "the newest 20 of a tenant", "the next page by key"]
ROWS, RUNS, TURNS = 100_000, 500, 3
GROWTH_MAX = 1.1
PR_GET_AUXV = 0x41555856


def hide_the_vdso() -> None:
    """Valgrind unmaps the vDSO, but the kernel still tells its address, and rustix would read its clocks there. Holds for this process and its children."""
    calls = pyseccomp.SyscallFilter(pyseccomp.ALLOW)
    calls.add_rule(pyseccomp.ERRNO(errno.EINVAL), "prctl", pyseccomp.Arg(0, pyseccomp.EQ, PR_GET_AUXV))
    calls.load()


def dumped(server: servers.Server, folder: pathlib.Path) -> int:
    """Instructions of all threads since the last call."""
    subprocess.run(["callgrind_control", "--dump", str(server.pid)], check=True, capture_output=True)
    [dump] = folder.glob("callgrind.out.*")
    [total] = re.findall(r"^totals: (\d+)", dump.read_text(), re.MULTILINE)
    dump.unlink()
    return int(total)


def count(program: str, folder: pathlib.Path) -> dict[str, int]:
    with servers.quiver(program, str(folder), has_nodes=False) as server:
        everyday.load(server, ROWS).execute("CHECKPOINT")
    callgrind = ["valgrind", "--tool=callgrind", f"--callgrind-out-file={folder}/callgrind.out"]
    counts = {}
    with (
        servers.quiver(program, str(folder), has_nodes=False, under=callgrind) as server,
        psycopg.connect(server.url(), autocommit=True) as connection,
    ):
        # Polling takes instructions by the clock.
        connection.execute("SET quiver.busy_poll_us = 0")
        for name in NAMES:
            text, arguments = everyday.statements(ROWS)[name]
            turns = []
            for _ in range(TURNS):
                for run in range(RUNS):
                    connection.execute(text, arguments(run))
                turns.append(dumped(server, folder) // RUNS)
            # The first turn fills caches, and any may meet work in the background.
            counts[name] = min(turns)
    return counts


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", help="a quiver binary")
    parser.add_argument("--keep", action="store_true", help="write the counts down")
    options = parser.parse_args()
    hide_the_vdso()
    with tempfile.TemporaryDirectory(prefix="quiver-") as folder:
        counts = count(options.program, pathlib.Path(folder))
    if options.keep:
        KEPT.write_text(json.dumps(counts, indent=2) + "\n")
    kept = json.loads(KEPT.read_text())
    for name, found in counts.items():
        print(f"{name}: {found:,} instructions, written down: {kept[name]:,}")
    sys.exit(not all(0 < found <= kept[name] * GROWTH_MAX for name, found in counts.items()))


if __name__ == "__main__":
    main()
