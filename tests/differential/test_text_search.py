"""Random texts and queries in eight languages must give PostgreSQL's lexemes, matches, ranks and headlines.

QUIVER_TEXTS=20000 pytest tests/differential/test_text_search.py --seed=7
"""

import os

import pytest
from harness import runs
from harness.answers import Session, Statement, both
from text_samples import CALLS, calls

TEXTS = int(os.environ.get("QUIVER_TEXTS", runs.sized(60, 160)))
SHOWN = 20


def statements(seed: int):
    for call in calls(seed, TEXTS):
        parameters = tuple(parameter.encode() for parameter in call.parameters)
        yield Statement(CALLS[call.name], call.name, binary="rank" in call.name, parameters=parameters)


@pytest.mark.slow
def test_text_search(request, reference: Session, quiver: Session):
    for session in (reference, quiver):
        session.run(Statement("SET client_min_messages = warning", "setup"))
    found, answered = [], set()
    for statement, theirs, ours in both(reference, quiver, statements(request.config.getoption("--seed"))):
        if theirs.sqlstate is None:
            answered.add(statement.topic)
        if (theirs.sqlstate, theirs.types, theirs.rows) != (ours.sqlstate, ours.types, ours.rows):
            arguments = [parameter.decode() for parameter in statement.parameters]
            found.append(
                f"{statement.text} {arguments}\n    PostgreSQL: {theirs.brief()}\n    Quiver:     {ours.brief()}"
            )
    for session in (reference, quiver):
        session.run(Statement("RESET client_min_messages", "setup"))
    assert answered == set(CALLS)
    assert not found, f"{len(found)} calls differ\n" + "\n".join(sorted(found, key=len)[:SHOWN])
