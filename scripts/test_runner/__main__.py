"""Runs Quiver's lints and tests.

    scripts/test          all lints and a share of every kind of test, with fixed seeds; CI runs this
    scripts/test quick    the Rust lints and the unit tests
    scripts/test full     the default mode, with the slow tests for which CI has no time
    scripts/test tools    whole applications, migration tools, the console and the deployment files
    scripts/test long     the tests of `full` with a new seed and more repetitions

Clients are installed into Cargo's target directory, and root is not needed. Tests that lack an optional client or root are
skipped and listed at the end. With CI=true, a skipped test is a failure.
"""

import argparse
import os
import random
import re
import signal
import sys

from . import plans, prerequisites, schedule
from .paths import LOGS


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="scripts/test", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("mode", nargs="?", default="default", choices=plans.MODES)
    parser.add_argument("--only", metavar="REGEX", type=re.compile, help="run these steps and those that they need")
    parser.add_argument("--list", action="store_true", help="list the steps instead of running them")
    parser.add_argument("--seed", type=int, help="repeat a long run with the seed that it printed")
    arguments = parser.parse_args()
    if arguments.seed is not None and arguments.mode != "long":
        parser.error("--seed applies only to `scripts/test long`")
    if arguments.seed is not None and not 0 <= arguments.seed < 1 << 31:
        parser.error("--seed must be between 0 and 2147483647")
    return arguments


def set_environment(mode: str, seed: int | None) -> None:
    """Removes the variables that would point tests at other servers or change their inputs, and sets those of this run."""
    for name in list(os.environ):
        if name.startswith(("QUIVER_", "PG", "AWS_")) and name not in plans.USER_VARIABLES or name == "SLT":
            del os.environ[name]
    # Container images often set this. Every process would then compile all its modules, because pip has not compiled them.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    os.environ["PROPTEST_RNG_SEED"] = os.environ["PYTHONHASHSEED"] = str(1 if seed is None else seed)
    if mode == "default":
        os.environ["QUIVER_SKIP_SLOW"] = "1"
    if seed is not None:
        os.environ.update(QUIVER_LONG="1", QUIVER_SEED=str(seed))


def main() -> int:
    arguments = parse_arguments()
    steps = plans.MODES[arguments.mode]()
    if arguments.only and not (steps := schedule.select(steps, arguments.only)):
        print(f"scripts/test: no step matches {arguments.only.pattern}; --list shows the steps.", file=sys.stderr)
        return 2
    if arguments.list:
        print("\n".join(step.name for step in steps))
        return 0
    if missing := prerequisites.missing(needs_packages=arguments.mode != "quick"):
        print("scripts/test cannot start:", *(f"- {problem}" for problem in missing), sep="\n", file=sys.stderr)
        return 2

    seed = None
    if arguments.mode == "long":
        seed = random.randrange(1 << 30) if arguments.seed is None else arguments.seed
        print(f"To repeat this run: scripts/test long --seed {seed}")
    set_environment(arguments.mode, seed)
    # The steps have process groups of their own, so they must be stopped from here.
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    print(f"Each step writes its output to {LOGS}.", flush=True)
    results = schedule.run(steps, LOGS)
    passed = schedule.report(steps, results, skips_fail=os.environ.get("CI") == "true")
    if not passed and seed is not None:
        print(f"To repeat this run: scripts/test long --seed {seed}")
    return 0 if passed else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit("scripts/test was interrupted.")
