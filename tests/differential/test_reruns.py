"""A seeded share of the random statements that run many times over indexed tables. `run_reruns.py` runs any number."""

import itertools

import pytest
from harness import runs
from harness.answers import Session
from reruns import campaign
from reruns.connections import TIMED_OUT, Answer, compare
from reruns.reduce import script
from reruns.rounds import Round

EXECUTIONS = runs.sized(800, 2500)
TIMEOUTS_MAX = 2
# The shares of statements that find rows, fail or are refused vary with the seed. The close bounds hold for this one.
TUNED_SEED = 1
# Fewer repeats than in a long run, so that the share has more statements.
REPEATS = 10


@pytest.mark.slow
def test_reruns(request, tmp_path, reference: Session, quiver: Session):
    seed = request.config.getoption("--seed")
    shown: list[str] = []
    options = campaign.Options((reference.url, quiver.url), seed, EXECUTIONS, tmp_path, REPEATS, examples=1)
    outcome = campaign.run(options, shown.append)
    again = f"To repeat a round: tests/differential/run_reruns.py --repeats {REPEATS} --seed SEED"
    # The slowest statements can time out in a debug build on a busy machine. More than a few timeouts mean a hang.
    timeouts = sum(count for group, count in outcome.groups.items() if group.startswith(TIMED_OUT))
    assert outcome.groups.total() == timeouts <= TIMEOUTS_MAX, "\n".join([*shown, outcome.describe(), again])
    # Statements that fail, are refused or find nothing would agree whatever the executor does.
    tally = outcome.tally
    assert tally.with_rows > tally.executions * 0.2, tally.describe()
    if seed == TUNED_SEED:
        assert tally.with_rows > tally.executions * 0.4, tally.describe()
        assert tally.errors.total() < tally.executions * 0.06, tally.describe()
        assert tally.refused.total() < tally.executions * 0.005, tally.describe()


def test_a_seed_determines_its_round():
    def text(seed: int) -> list[str]:
        round_ = Round(seed, REPEATS)
        return script([*round_.setup, *itertools.islice(round_.steps(), 500)])

    assert text(3) == text(3) != text(4)


def answer(*rows: str, tag: str = "SELECT") -> Answer:
    return Answer("", tag, [tuple(it.encode() for it in row.split()) for row in rows])


@pytest.mark.parametrize(
    ("expected", "actual", "sorted_by", "kind"),
    [
        (answer("1 a", "1 b"), answer("1 b", "1 a"), (0,), None),
        (answer("1 a", "1 b"), answer("1 b", "1 a"), (0, 1), "order"),
        (answer("1", "1", "2"), answer("1", "2", "2"), (), "rows"),
        (answer("1.50"), answer("1.5"), (), "rows"),
        (answer(tag="DELETE 1"), answer(tag="DELETE 2"), (), "command tag"),
        (answer(), Answer("XX000", "no field 7", []), (), "XX000 instead of success: no field _"),
    ],
)
def test_only_undetermined_details_are_ignored(expected: Answer, actual: Answer, sorted_by, kind):
    mismatch = compare(expected, actual, sorted_by)
    assert (mismatch and mismatch.kind) == kind
