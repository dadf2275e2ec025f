"""Random small queries to both servers: wrong answers of kinds that nobody has thought of.

    pytest tests/differential/test_queries.py --queries=20000 --seed=7
"""

from compare import difference
from harness.answers import Session, both
from harness.queries import CLEAN, SETUP, queries
from test_statements import execute

SHOWN = 20
# What PostgreSQL refuses, or stops at in a row that another plan does not look at, says nothing.
SAYS_NOTHING = {"21000", "22003", "22012", "22P02", "0A000", "42804", "42803", "57014"}


def test_queries(request, reference: Session, quiver: Session):
    option = request.config.getoption
    for session in (reference, quiver):
        execute(session, ["CREATE SCHEMA of_queries", "SET search_path = of_queries, public", *SETUP])
    found, answered = [], 0
    for statement, theirs, ours in both(reference, quiver, queries(option("--seed"), option("--queries"))):
        if theirs.sqlstate in SAYS_NOTHING:
            continue
        answered += 1
        if kind := difference(statement, theirs, ours):
            found.append(f"{kind}\n    {statement.text}\n    PostgreSQL: {theirs.brief()}\n    Quiver:     {ours.brief()}")
    for session in (reference, quiver):
        execute(session, [*CLEAN, "DROP SCHEMA of_queries", "RESET search_path"])
    assert answered > option("--queries") * 0.8
    assert not found, f"{len(found)} of {answered} differ\n" + "\n".join(found[:SHOWN])
