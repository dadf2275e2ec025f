"""Competing sessions get the results, the waits and the final rows that they get on PostgreSQL."""

import difflib
import itertools
import pathlib
import re

import pytest
import random_schedules
from harness.schedules import Sessions, Step

# PostgreSQL's outcome depends on the order in which its plan visits rows, and on which waiting session wakes first.
PLANS = ["SET enable_seqscan = on; SET enable_indexscan = off", "SET enable_seqscan = off; SET enable_indexscan = on"]
ATTEMPTS = 24
# The share of schedules that may stay undecided, because PostgreSQL has several outcomes and did not show Quiver's, or
# because they meet a documented difference.
UNDECIDED_MAX = 0.02

_, *PARTS = re.split(r"^== (.*)\n", (pathlib.Path(__file__).parent / "schedules.txt").read_text(), flags=re.MULTILINE)
WRITTEN = dict(zip(PARTS[::2], PARTS[1::2], strict=True))


@pytest.fixture(scope="module")
def both(server, reference_server):
    ours = Sessions(server.url(), random_schedules.SESSIONS_MAX)
    theirs = Sessions(reference_server.url(), random_schedules.SESSIONS_MAX, "SET deadlock_timeout = '1ms'")
    for sessions in (ours, theirs):
        sessions.admin.execute("CREATE EXTENSION IF NOT EXISTS vector")
    yield ours, theirs
    ours.close()
    theirs.close()


def difference(both, setup, steps, final):
    """Returns Quiver's outcome, and how it differs from PostgreSQL's if PostgreSQL never shows the same."""
    ours, theirs = both
    found = ours.run(setup, steps, final)
    for attempt in range(ATTEMPTS):
        theirs.configure(PLANS[attempt % len(PLANS)])
        if (expected := theirs.run(setup, steps, final)) == found:
            return found, ""
    return found, "\n".join(
        difflib.unified_diff(expected.lines, found.lines, "PostgreSQL", "Quiver", n=99, lineterm="")
    )


@pytest.mark.slow(share=3)
@pytest.mark.parametrize("name", WRITTEN)
def test_written_schedules(both, name):
    lines = [line for line in WRITTEN[name].splitlines() if line]
    steps = [Step(int(line[0]), line[2:]) for line in lines if line[0].isdigit()]
    setup = [line for line in lines if not line[0].isdigit()]
    fresh = "DROP SCHEMA IF EXISTS scheduled CASCADE; CREATE SCHEMA scheduled; SET search_path = scheduled, public"
    for sessions in both:
        sessions.configure("SET search_path = scheduled, public")
    found, differing = difference(both, [fresh, *setup], steps, "SELECT 1")
    if differing:
        pytest.fail(differing)
    assert not [line for line in found.lines if "ERROR 42" in line], "the schedule has a mistake"


def is_documented(differing):
    """Whether the first difference is one of those in docs/reference/compatibility.md."""
    lines = differing.splitlines()[3:]
    before = list(itertools.takewhile(lambda line: line.startswith(" "), lines))
    expected, found = (next((it for it in lines if it.startswith(sign)), "") for sign in "-+")
    waits_to_set_key = any("SET id =" in line and line.endswith("waits") for line in before)
    is_earlier_deadlock = expected.endswith("waits") and found.endswith("40P01")
    return (
        (waits_to_set_key and found.endswith(("40P01", "40001")))
        or (is_earlier_deadlock and any(it.startswith("-") and it.endswith("40P01") for it in lines))
        or ("SKIP LOCKED" in expected and expected.endswith("waits"))
    )


@pytest.mark.slow
def test_random_schedules(both, request):
    for sessions in both:
        sessions.configure("RESET search_path")
        sessions.admin.execute("RESET search_path;" + random_schedules.TABLES)
    count, seed = (request.config.getoption("schedules"), request.config.getoption("seed"))
    wrong, undecided, with_waits = [], 0, 0
    for number in range(count):
        steps = random_schedules.schedule(f"{seed}/{number}")
        # Every fifth schedule finds its rows in segments.
        setup = [random_schedules.ROWS, *([] if number % 5 else ["VACUUM account, entry"])]
        found, differing = difference(both, setup, steps, random_schedules.FINAL)
        with_waits += bool(found.waited)
        is_open = found.most_waiting > 1 or any(random_schedules.UNORDERED in it for it in found.waited)
        if differing and (is_open or is_documented(differing)):
            undecided += 1
        elif differing:
            wrong.append(f"schedule {number}:\n{differing}")
    print(f"{count} schedules, {with_waits} with waits, {undecided} undecided, {len(wrong)} wrong")
    assert not wrong, "\n\n".join(wrong[:20])
    assert undecided <= count * UNDECIDED_MAX
    assert with_waits > count / 10
