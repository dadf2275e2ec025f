"""Compares many executions of random statements between Quiver and PostgreSQL.

    QUIVER_BIN=target/release/quiver python tests/differential/run_reruns.py --executions 1000000 --jobs 3

Rounds have consecutive seeds. A difference names the seed of its round, and `--seed` with that number repeats the
round. QUIVER_TEST_DSN and QUIVER_REFERENCE_DSN name running servers, and QUIVER_TEST_TOPOLOGY a topology, as for
pytest.
"""

import argparse
import contextlib
import functools
import os
import pathlib
import sys
import time

from harness import servers
from reruns import campaign, rounds


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int, default=1, help="the seed of the first round")
    parser.add_argument("--executions", type=int, default=rounds.EXECUTIONS, help="the default is one round")
    parser.add_argument("--repeats", type=int, default=campaign.REPEATS, help="executions of each statement")
    parser.add_argument("--jobs", type=int, default=1, help="rounds that run concurrently")
    parser.add_argument("--examples", type=int, default=3, help="differences of each group that are shrunk and shown")
    parser.add_argument("--scripts", type=pathlib.Path, default="target/reruns", help="the directory for SQL scripts")
    arguments = parser.parse_args()
    with contextlib.ExitStack() as stack:
        if given := os.environ.get("QUIVER_REFERENCE_DSN"):
            reference = servers.at(given)
        else:
            # PostgreSQL 16 leaves out a sort key above grouping sets if the WHERE clause makes it constant.
            reference = stack.enter_context(servers.pgvector("pginstall18", fsync="off", autovacuum="off"))
        if given := os.environ.get("QUIVER_TEST_DSN"):
            quiver = servers.at(given)
        elif binary := os.environ.get("QUIVER_BIN"):
            topology = servers.TOPOLOGIES[os.environ.get("QUIVER_TEST_TOPOLOGY", "single")]
            quiver = stack.enter_context(topology(binary))
        else:
            parser.error("QUIVER_BIN must name the server's binary, or QUIVER_TEST_DSN a running server")
        servers.create_extension(reference)
        servers.create_extension(quiver)
        started = time.monotonic()
        options = campaign.Options((reference.url(), quiver.url()), **vars(arguments))
        outcome = campaign.run(options, functools.partial(print, flush=True))
        print(f"{outcome.describe()}\n{time.monotonic() - started:.0f} seconds")
    return 1 if outcome.groups else 0


if __name__ == "__main__":
    sys.exit(main())
