"""The section on everyday SQL statements beside PostgreSQL."""

import statistics
from typing import TypedDict

import everyday
import wire
from harness import servers

from page.context import QUIVER, Context
from page.markdown import number, paragraph, ratio, table
from page.section import Section

ROWS = 1_000_000
# The statements of everyday.py that have a row in the table, with their labels.
SHOWN = {
    "a row by its key": "a row by its key",
    "an update by key": "an update by key",
    "the newest 20 of a tenant": "the newest 20 events of a tenant",
    "the next page by key": "the next page of events, by key",
    "a tenant's count": "a count of one tenant's events",
    "sums of ten minutes": "a sum over ten minutes",
    "20 rows with their account": "20 events, joined with their account",
    "the commonest tags": "the most frequent tags of all documents",
    "documents that contain": "a count of documents by `jsonb` containment",
    "the nearest, with their owner": "a vector search with a join",
}


class Result(TypedDict):
    rows: int
    # Quiver's and PostgreSQL's milliseconds, by statement.
    times: dict[str, list[float]]


def measure(context: Context) -> Result:
    rows, times = context.size(ROWS, smoke=2_000), {}
    with (
        servers.quiver(context.options.quiver) as quiver,
        context.postgresql() as postgresql,
        everyday.load(quiver, rows) as ours,
        everyday.load(postgresql, rows) as theirs,
    ):
        theirs.execute("CHECKPOINT")
        wire.settle(quiver.pid)
        for name, (text, arguments) in everyday.statements(rows).items():
            own, peer, agree = everyday.measure([ours.cursor(), theirs.cursor()], text, arguments)
            if not agree:
                raise RuntimeError(f"Quiver and PostgreSQL give different answers for: {text}")
            times[name] = [own, peer]
    return {"rows": rows, "times": times}


def render(result: Result) -> list[str]:
    times = result["times"]
    ratios = {name: own / peer for name, (own, peer) in times.items()}
    method = f"""One client runs the statements of `bench/everyday.py` over {result["rows"]:,} generated events and
        {min(result["rows"], everyday.DOCUMENTS):,} documents. Both servers have the same indexes and warm caches, and each
        time is a median at the client. Over all {len(times)} statements, Quiver takes
        {ratio(statistics.geometric_mean(ratios.values()))} times as long as PostgreSQL in the geometric mean, and at most
        {ratio(max(ratios.values()))} times as long. The table shows some of them."""
    rows = [[label, *(number(it, 2) for it in times[name]), ratio(ratios[name])] for name, label in SHOWN.items()]
    return [paragraph(method), table(["statement", f"{QUIVER}, ms", "PostgreSQL, ms", "time ratio"], rows)]


SECTION = Section("statements", "Everyday statements", measure, render)
