"""What clients asked of a database and what they were told, and whether one database that does one thing after the other could have said so.

Registers: each key holds a number that is read, written, or written if it is what one expects. A request that failed without an answer may
have taken effect, at any time after it was sent.

The ledger (see `ledger`): transactions commit numbered steps, and each read is checked against the guarantee of its consistency level.
"""

import bisect
import itertools
import math
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any

LEVELS = ["strong", "session", "bounded", "eventual"]
PAGES = 8


@dataclass(frozen=True)
class Event:
    """A request about a key, from when it was sent until it was answered; without an end if it never was."""

    key: int
    # `read` (value: what was read), `write` (value: what was written) or `swap` (value: expected, new, and whether it was done).
    kind: str
    value: Any
    begin: float
    end: float = math.inf


def _after(event: Event, state: int | None) -> tuple[bool, int | None]:
    """Whether the answer is right in this state, and the next state."""
    if event.kind == "read":
        return event.value == state, state
    if event.kind == "write":
        return True, event.value
    expected, new, done = event.value
    if done is None:
        return True, new if state == expected else state
    return done == (state == expected), new if done else state


def is_linearizable(events: Iterable[Event], state: int | None = None) -> bool:
    """Whether there is an order of the requests about one key that explains every answer, in which none comes before one that had been
    answered when it was sent. Unanswered ones may be left out."""
    events = sorted(events, key=lambda event: event.begin)
    answered = sum(1 for event in events if event.end != math.inf)
    seen = set()
    # Each entry: the requests that have taken effect, as a bit set, and the state then.
    stack = [(0, state, 0)]
    while stack:
        done, state, count = stack.pop()
        if count == answered:
            return True
        if (done, state) in seen:
            continue
        seen.add((done, state))
        left = [(at, event) for at, event in enumerate(events) if not done >> at & 1]
        horizon = min(event.end for _, event in left)
        for at, event in left:
            if event.begin > horizon:
                break
            fits, after = _after(event, state)
            if fits:
                stack.append((done | 1 << at, after, count + (event.end != math.inf)))
    return False


def violations(events: Iterable[Event]) -> list[int]:
    """Keys whose history no order explains."""
    by_key = defaultdict(list)
    for event in events:
        by_key[event.key].append(event)
    return [key for key, of_key in by_key.items() if not is_linearizable(of_key)]


@dataclass(frozen=True)
class Commit:
    """A transaction of the ledger whose COMMIT was sent and not refused; without an end if it was never answered."""

    session: int
    node: int
    step: int
    # No other transaction has this number, not even one that tried to commit the same step.
    writer: int
    begin: float
    end: float = math.inf


@dataclass(frozen=True)
class Read:
    """What one statement saw of the ledger. A session keeps its number when its token takes it to another connection."""

    session: int
    node: int
    level: str
    begin: float
    end: float
    step: int
    writer: int
    pages: tuple[int, ...]
    # The step of the last schema change, according to the rows and according to the catalog.
    shapes: tuple[int, int]
    # quiver.max_staleness, in seconds.
    bound: float = 0
    is_on_follower: bool = True


def pages_at(step: int) -> tuple[int, ...]:
    """The pages hold the most recent steps."""
    return tuple(range(step - PAGES + 1, step + 1))


class _Answers:
    """Answered requests, indexed by when they ended."""

    def __init__(self, requests: Iterable[Commit | Read]) -> None:
        answered = sorted((it for it in requests if it.end != math.inf), key=lambda it: it.end)
        self._ends = [it.end for it in answered]
        self._newest = list(itertools.accumulate(answered, lambda a, b: b if b.step > a.step else a))

    def missed_by(self, step: int, moment: float) -> Commit | Read | None:
        """A request that had been answered with a later step before that moment."""
        count = bisect.bisect_left(self._ends, moment)
        return self._newest[count - 1] if count and self._newest[count - 1].step > step else None


def stale_reads(commits: list[Commit], reads: list[Read]) -> list[Read]:
    """Reads that saw less than some client had been told when they began. All levels but strong allow that."""
    answers = _Answers([*commits, *reads])
    return [read for read in reads if answers.missed_by(read.step, read.begin)]


def _not_a_prefix(commits: list[Commit], reads: list[Read]) -> Iterator[str]:
    """At every level, a read sees whole committed transactions, in the one order that all clients agree on."""
    by_writer = {commit.writer: commit for commit in commits}
    by_step: dict[int, Commit | Read] = {}
    for request in [*(commit for commit in commits if commit.end != math.inf), *reads]:
        if (first := by_step.setdefault(request.step, request)).writer != request.writer:
            yield f"diverged: {request} and {first}"
    for read in reads:
        commit = by_writer.get(read.writer)
        if not commit or commit.step != read.step or commit.begin > read.end:
            yield f"uncommitted: {read}"
        if read.pages != pages_at(read.step) or read.shapes[0] != read.shapes[1]:
            yield f"torn: {read}"


def _too_old(commits: list[Commit], reads: list[Read]) -> Iterator[str]:
    """Steps are totally ordered, so commits and strong reads are linearizable exactly if none misses an earlier answer."""
    everybody = _Answers([*commits, *reads])
    by_session = defaultdict(list)
    for request in [*commits, *reads]:
        by_session[request.session].append(request)
    sessions = {session: _Answers(requests) for session, requests in by_session.items()}
    for commit in commits:
        if missed := everybody.missed_by(commit.step - 1, commit.begin):
            yield f"lost update: {commit} after {missed}"
    for read in reads:
        allowed = {"strong": 0, "bounded": read.bound}.get(read.level, math.inf)
        if missed := everybody.missed_by(read.step, read.begin - allowed):
            yield f"stale: {read} after {missed}"
        # A session keeps what it has seen at every level, or a change of level would take it back in time.
        if missed := sessions[read.session].missed_by(read.step, read.begin):
            yield f"back in time: {read} after {missed}"


def ledger_violations(commits: list[Commit], reads: list[Read]) -> list[str]:
    """The answers that break a guarantee, each beginning with the name of the anomaly."""
    return [*_not_a_prefix(commits, reads), *_too_old(commits, reads)]
