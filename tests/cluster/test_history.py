"""The checker itself: it must find what is wrong, or it proves nothing."""

import dataclasses
import math
from typing import Any

import pytest
from harness.history import LEVELS, Commit, Event, Read, is_linearizable, ledger_violations, pages_at, stale_reads


def write(value, begin, end=math.inf):
    return Event(1, "write", value, begin, end)


def read(value, begin, end):
    return Event(1, "read", value, begin, end)


def test_orders_that_explain_the_answers_are_found():
    assert is_linearizable([write(1, 0, 1), read(1, 2, 3)])
    assert is_linearizable([write(1, 0, 1), write(2, 2, 9), read(1, 3, 4), read(2, 5, 6)])
    assert is_linearizable([write(1, 0, 1), write(2, 2), read(1, 3, 4), read(2, 50, 51)]), (
        "an unanswered write may come late"
    )
    assert is_linearizable([write(1, 0, 1), write(2, 2), read(1, 3, 4)]), "or never"
    assert is_linearizable(
        [Event(1, "swap", (None, 1, True), 0, 1), Event(1, "swap", (None, 2, False), 2, 3), read(1, 4, 5)]
    )


def test_lost_writes_stale_reads_and_double_swaps_are_found():
    assert not is_linearizable([write(1, 0, 1), read(None, 2, 3)])
    assert not is_linearizable([write(1, 0, 1), write(2, 2, 3), read(1, 4, 5)])
    assert not is_linearizable([write(1, 0, 1), write(2, 2), read(2, 3, 4), read(1, 5, 6)]), "once seen it stays"
    assert not is_linearizable([Event(1, "swap", (None, 1, True), 0, 1), Event(1, "swap", (None, 2, True), 2, 3)])


# Session 1 commits step 1 from second 1 to 2, and step 2 from second 3 to 4.
COMMITS = [Commit(1, 1, step=1, writer=10, begin=1, end=2), Commit(1, 1, step=2, writer=20, begin=3, end=4)]


def saw(step: int, level: str, begin: float, **changes: Any) -> Read:
    """A read by session 2 that takes half a second and sees that step whole."""
    whole = Read(2, 2, level, begin, begin + 0.5, step, writer=step * 10, pages=pages_at(step), shapes=(0, 0))
    return dataclasses.replace(whole, **changes)


def anomalies(*reads: Read, also: Commit | None = None) -> list[str]:
    commits = [*COMMITS, also] if also else COMMITS
    return [found.split(":")[0] for found in ledger_violations(commits, list(reads))]


def test_a_strong_read_sees_every_earlier_answer() -> None:
    assert anomalies(saw(1, "strong", 3.2), saw(2, "strong", 5)) == []
    assert anomalies(saw(1, "strong", 5)) == ["stale"]
    assert anomalies(saw(2, "eventual", 3, session=3), saw(1, "strong", 3.6)) == ["stale"]


def test_a_bounded_read_is_no_older_than_its_bound() -> None:
    assert anomalies(saw(1, "bounded", 5, bound=1.5)) == []
    assert anomalies(saw(1, "bounded", 6, bound=1.5)) == ["stale"]


@pytest.mark.parametrize("level", ["session", "bounded", "eventual"])
def test_a_session_never_goes_back_in_time(level: str) -> None:
    old = saw(1, level, 9, bound=60)
    assert anomalies(old) == []
    assert stale_reads(COMMITS, [old, saw(2, level, 9)]) == [old]
    assert anomalies(dataclasses.replace(old, session=1)) == ["back in time"], "its own write"
    assert anomalies(saw(2, "strong", 5, node=3), old) == ["back in time"], "at another level, on another node"


@pytest.mark.parametrize("level", LEVELS)
def test_every_level_reads_whole_committed_transactions(level: str) -> None:
    assert anomalies(saw(2, level, 5, pages=pages_at(1))) == ["torn"]
    assert anomalies(saw(2, level, 5, pages=pages_at(2)[1:])) == ["torn"]
    assert anomalies(saw(2, level, 5, pages=())) == ["torn"]
    assert anomalies(saw(2, level, 5, shapes=(2, 0))) == ["torn"]
    assert anomalies(saw(3, level, 5)) == ["uncommitted"]
    assert "uncommitted" in anomalies(saw(2, level, 2)), "before it was written"


def test_an_unanswered_commit_may_take_effect_or_not() -> None:
    unanswered = Commit(1, 1, step=3, writer=30, begin=5)
    assert anomalies(saw(2, "strong", 6), saw(3, "strong", 7), also=unanswered) == []
    assert anomalies(saw(3, "strong", 6), saw(2, "strong", 7, session=3), also=unanswered) == ["stale"]
    overtaken = Commit(3, 1, step=2, writer=21, begin=3)
    assert anomalies(saw(2, "eventual", 6), also=overtaken) == []
    assert anomalies(saw(2, "eventual", 6, writer=21), also=overtaken) == ["diverged"]


def test_a_step_is_committed_once() -> None:
    assert anomalies(also=Commit(3, 1, step=2, writer=21, begin=5, end=6)) == ["diverged", "lost update"]
