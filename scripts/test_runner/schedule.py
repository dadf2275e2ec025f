"""Runs steps side by side in the order of their dependencies, and reports their results and times."""

import contextlib
import os
import queue
import re
import shlex
import signal
import subprocess
import threading
import time
import traceback
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from .paths import ROOT

# How long the commands of an interrupted run get to stop their servers and remove their mounts and network namespaces.
STOP_SECONDS = 20
FAILURE_LINES_MAX = 400
INTERRUPTED_LINES_MAX = 10
# The closing lines of cargo's and pytest's test runs.
TOTALS = re.compile(r"^(?:test result: .*|\d+ (?:passed|skipped).* in [\d.]+s.*)$", re.MULTILINE)
# A step reports a skip by printing such a line.
SKIP = re.compile(r"^skipped: (.*)$", re.MULTILINE)


class StepFailed(Exception):
    """A command of a step has failed. The step's log has its output."""


class Runner:
    """Runs the commands of one step, with their output in the step's log."""

    def __init__(self, log: Path, minutes_max: int) -> None:
        self.log = log
        self._minutes_max = minutes_max
        self.cpu_seconds = 0.0
        self._group: int | None = None
        self._is_stopped = False
        log.write_text("")

    def write(self, line: str) -> None:
        with self.log.open("a") as log:
            print(line, file=log)

    def skip(self, what: str, remedy: str) -> None:
        self.write(f"skipped: {what}: {remedy}")

    def run(
        self, *command: str | Path, env: Mapping[str, str] | None = None, cwd: Path = ROOT, stdout: Path | None = None
    ) -> None:
        """Runs a command to its end, and raises StepFailed unless it succeeds."""
        words = [str(word) for word in command]
        if self._is_stopped:
            raise StepFailed
        self.write(f"$ {shlex.join(words)}")
        with self.log.open("a") as log, stdout.open("w") if stdout else contextlib.nullcontext(log) as output:
            process = subprocess.Popen(
                words,
                cwd=cwd,
                env={**os.environ, **(env or {})},
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=log,
                process_group=0,
            )
        self._group = process.pid
        watchdog = threading.Timer(self._minutes_max * 60, self._give_up)
        watchdog.daemon = True
        watchdog.start()
        _, status, usage = os.wait4(process.pid, 0)
        watchdog.cancel()
        # A test that crashed may have left its servers running.
        self.send(signal.SIGKILL)
        self._group = None
        self.cpu_seconds += usage.ru_utime + usage.ru_stime
        process.returncode = os.waitstatus_to_exitcode(status)
        if process.returncode != 0:
            self.write(f"{words[0]} ended with status {process.returncode}.")
            raise StepFailed

    def _give_up(self) -> None:
        self.write(f"\nThe command has not ended within {self._minutes_max} minutes, so it is killed.")
        self.send(signal.SIGKILL)

    def send(self, number: int) -> None:
        """Sends a signal to the running command and its children."""
        if group := self._group:
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.killpg(group, number)

    def stop(self) -> None:
        self._is_stopped = True
        self.send(signal.SIGINT)


@dataclass(frozen=True)
class Step:
    name: str
    action: Callable[[Runner], None]
    # The steps that must have succeeded before this one starts.
    needs: Sequence[str] = ()
    # The steps that must have ended, if they are part of the run. They only limit what runs at the same time.
    after: Sequence[str] = ()
    # A failed test lets the other tests finish. Any other failure, such as a lint, ends the run at once.
    is_test: bool = False
    # A command that takes longer has hung.
    minutes_max: int = 120


@dataclass
class Result:
    passed: bool
    # Seconds since the start of the run.
    began: float
    ended: float
    cpu_seconds: float
    skips: list[str] = field(default_factory=list)


def select(steps: Sequence[Step], pattern: re.Pattern[str]) -> list[Step]:
    """The steps whose names match, and those that they need. A step stands after those that it needs."""
    wanted = {step.name for step in steps if pattern.search(step.name)}
    for step in reversed(steps):
        if step.name in wanted:
            wanted.update(step.needs)
    return [step for step in steps if step.name in wanted]


def clock(seconds: float) -> str:
    return f"{int(seconds) // 60}:{int(seconds) % 60:02}"


def run(steps: Sequence[Step], logs: Path) -> dict[str, Result]:
    """Runs the steps. A step that was stopped, or that never started, has no result."""
    logs.mkdir(parents=True, exist_ok=True)
    start = time.monotonic()
    waiting = list(steps)
    running: dict[str, tuple[Runner, threading.Thread]] = {}
    results: dict[str, Result] = {}
    ended: queue.SimpleQueue[tuple[Step, Result]] = queue.SimpleQueue()

    def work(step: Step, runner: Runner) -> None:
        began, passed = time.monotonic() - start, False
        try:
            step.action(runner)
            passed = True
        except StepFailed:
            pass
        except Exception:  # noqa: BLE001  The scheduler would otherwise wait for this step for ever.
            runner.write(traceback.format_exc())
        ended.put((step, Result(passed, began, time.monotonic() - start, runner.cpu_seconds)))

    def is_ready(step: Step) -> bool:
        unfinished = {other.name for other in waiting} | running.keys()
        return all(name in results and results[name].passed for name in step.needs) and unfinished.isdisjoint(
            step.after
        )

    try:
        while True:
            for step in [step for step in waiting if is_ready(step)]:
                waiting.remove(step)
                runner = Runner(logs / f"{re.sub(r'[^a-z0-9]+', '-', step.name.lower())}.log", step.minutes_max)
                thread = threading.Thread(target=work, args=(step, runner), daemon=True)
                running[step.name] = runner, thread
                print(f"[{clock(time.monotonic() - start):>5}] started: {step.name}", flush=True)
                thread.start()
            if not running:
                break
            step, result = ended.get()
            runner, _ = running.pop(step.name)
            results[step.name] = result
            announce(step, result, runner.log)
            if not result.passed and not step.is_test:
                break
    except KeyboardInterrupt:
        for name, (runner, _) in running.items():
            tail = runner.log.read_text(errors="replace").splitlines()[-INTERRUPTED_LINES_MAX:]
            print(f"\nStill running: {name}", *tail, sep="\n", flush=True)
        raise
    finally:
        stop(list(running.values()))
    return results


def stop(running: Sequence[tuple[Runner, threading.Thread]]) -> None:
    for runner, _ in running:
        runner.stop()
    deadline = time.monotonic() + STOP_SECONDS
    try:
        for _, thread in running:
            thread.join(max(0, deadline - time.monotonic()))
    finally:
        for runner, _ in running:
            runner.send(signal.SIGKILL)


def announce(step: Step, result: Result, log: Path) -> None:
    """Prints that a step has ended, with the totals of its tests or the end of its log, and notes its skips in the result."""
    text = log.read_text(errors="replace")
    result.skips = SKIP.findall(text)
    print(f"[{clock(result.ended):>5}] {'passed' if result.passed else 'FAILED'}: {step.name}")
    if result.passed:
        lines = TOTALS.findall(text)
    else:
        lines = [*text.splitlines()[-FAILURE_LINES_MAX:], f"The whole output is in {log}."]
    print("".join(f"{line}\n" for line in lines), end="", flush=True)


def report(steps: Sequence[Step], results: Mapping[str, Result], skips_fail: bool) -> bool:
    """Prints the table of steps and the skipped tests, and returns whether the run has passed."""
    width = max(len(step.name) for step in steps)
    print(f"\n{'step':{width}}  start   time    CPU  result")
    for step in steps:
        if result := results.get(step.name):
            times = (clock(seconds) for seconds in [result.began, result.ended - result.began, result.cpu_seconds])
            print(f"{step.name:{width}}", *(f"{it:>6}" for it in times), " passed" if result.passed else " FAILED")
        else:
            print(f"{step.name:{width}}", " " * 21, "not run")
    skips = list(dict.fromkeys(skip for result in results.values() for skip in result.skips))
    if skips:
        print("\nSkipped:", *(f"- {skip}" for skip in skips), sep="\n")
    if skips and skips_fail:
        print("In CI, a skipped test is a failure.")
    passed = len(results) == len(steps) and all(it.passed for it in results.values()) and not (skips and skips_fail)
    total = max((result.ended for result in results.values()), default=0)
    print(f"\nThe run {'passed' if passed else 'FAILED'} after {clock(total)}.")
    return passed
