"""Runs rounds with consecutive seeds, in several processes, until enough executions are done."""

import itertools
import pathlib
from collections import Counter
from collections.abc import Callable
from concurrent.futures import FIRST_COMPLETED, Future, ProcessPoolExecutor, wait
from dataclasses import dataclass, field

from .connections import Servers
from .reduce import Report, reports
from .rounds import EXECUTIONS, Round
from .runner import Runner, Tally

REPEATS = 24


@dataclass(frozen=True)
class Options:
    """What to run. `urls` are those of PostgreSQL and Quiver. Each group of differences is shrunk `examples` times."""

    urls: tuple[str, str]
    seed: int
    executions: int
    scripts: pathlib.Path
    repeats: int = REPEATS
    jobs: int = 1
    examples: int = 3


@dataclass
class Outcome:
    """What was executed, and how many differences each group has."""

    tally: Tally = field(default_factory=Tally)
    groups: Counter[str] = field(default_factory=Counter)

    def describe(self) -> str:
        lines = [self.tally.describe(), f"{self.groups.total()} differences"]
        return "\n".join(lines + [f"{count:6} {group}" for group, count in self.groups.most_common()])


def run_round(
    options: Options, seed: int, executions: int, known: Counter[str]
) -> tuple[Tally, Counter[str], list[Report]]:
    with Servers(*options.urls) as servers:
        runner = Runner(servers, Round(seed, options.repeats))
        runner.run(executions)
    groups: Counter[str] = Counter()
    examples = []
    for difference in runner.differences:
        groups[difference.group] += 1
        if known[difference.group] + groups[difference.group] <= options.examples:
            examples.append(difference)
    return runner.tally, groups, list(reports(examples, options.urls))


def run(options: Options, show: Callable[[str], None]) -> Outcome:
    """Runs the rounds, shows each shrunk difference when its round ends, and writes its script."""
    outcome, seeds, numbers = Outcome(), itertools.count(options.seed), itertools.count(1)
    # The rounds that are running, with the executions that each is to do.
    running: dict[Future[tuple[Tally, Counter[str], list[Report]]], int] = {}
    with ProcessPoolExecutor(options.jobs) as pool:
        while True:
            left = options.executions - outcome.tally.executions - sum(running.values())
            if left > 0 and len(running) < options.jobs:
                share = min(left, EXECUTIONS)
                running[pool.submit(run_round, options, next(seeds), share, outcome.groups.copy())] = share
                continue
            if not running:
                return outcome
            for future in wait(running, return_when=FIRST_COMPLETED).done:
                del running[future]
                tally, groups, found = future.result()
                outcome.tally.add(tally)
                outcome.groups += groups
                for it in found:
                    options.scripts.mkdir(parents=True, exist_ok=True)
                    path = options.scripts / f"seed-{it.seed}-{next(numbers)}.sql"
                    path.write_text(it.script)
                    show(f"{it.summary}\n-- script: {path}\n")
