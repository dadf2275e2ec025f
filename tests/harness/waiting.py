"""Waits for conditions, so that no test depends on the speed of the machine."""

from __future__ import annotations

import concurrent.futures
import contextlib
import time
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, TypeVar

if TYPE_CHECKING:
    import psycopg

T = TypeVar("T")

# Seconds. Only a failing test waits this long, so the deadline has room for a debug build on a busy machine.
PATIENCE = 180
# A statement that does not end by itself within the deadline.
LONG_SLEEP = "SELECT pg_sleep(600)"
PAUSE_MIN, PAUSE_MAX = 0.01, 0.1


def within_attempts(what: str, attempt: Callable[[], bool]) -> None:
    """Requires a promised latency in one of three attempts, because a busy machine can delay any one of them."""
    assert any(attempt() for _ in range(3)), f"not in three attempts: {what}"


def until(
    what: str,
    condition: Callable[[], T | None],
    patience: float = PATIENCE,
    ignoring: tuple[type[Exception], ...] = (),
) -> T:
    """Polls the condition and returns its first true value. An exception listed in `ignoring` counts as false."""
    deadline, pause = time.monotonic() + patience, PAUSE_MIN
    while True:
        try:
            if value := condition():
                return value
            last: object = value
        except ignoring as error:
            last = error
        if time.monotonic() > deadline:
            raise AssertionError(f"not within {patience} s: {what} (last result: {last!r})")
        time.sleep(pause)
        pause = min(2 * pause, PAUSE_MAX)


def is_blocked(observer: psycopg.Connection, pid: int) -> bool:
    """Whether the session waits for a lock. The observer may be the session that holds it."""
    return observer.execute("SELECT cardinality(pg_blocking_pids(%s)) > 0", [pid]).fetchall() == [(True,)]


def until_blocked(observer: psycopg.Connection, pid: int, statement: concurrent.futures.Future) -> None:
    """Waits until the session's statement waits for a lock, and fails if it ends instead."""
    until("the session waits for a lock", lambda: statement.done() or is_blocked(observer, pid))
    assert not statement.done(), f"the statement did not wait for a lock (error: {statement.exception()!r})"


def until_running(observer: psycopg.Connection, statement: str) -> None:
    """Waits until a session runs the statement. The observer must not be in a transaction."""
    running = "SELECT 1 FROM pg_stat_activity WHERE state = 'active' AND query = %s"
    until(f"a session runs {statement}", lambda: observer.execute(running, [statement]).fetchall())


@contextlib.contextmanager
def cancelling(observer: psycopg.Connection, statement: str, cancel: Callable[[], object]) -> Iterator[None]:
    """Calls `cancel` in another thread once the block runs the statement. A server ignores an earlier cancel request."""

    def watch() -> None:
        try:
            until_running(observer, statement)
            # The request should reach the statement's execution rather than its planning, but either must end it.
            time.sleep(0.3)
        finally:
            cancel()

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        watching = pool.submit(watch)
        yield
        watching.result()
