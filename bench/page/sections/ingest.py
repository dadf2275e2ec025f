"""The section on rows that arrive in an indexed table: the highest rate, and searches beside a steady stream."""

import random
import time
from typing import TypedDict

import streaming
import wire
from harness import servers

from page.context import Context
from page.markdown import number, paragraph, table
from page.section import Section

STEADY_RATE = 1_000
# The burst ends by its rows on a fast server, and by its time on a slow one. Times are multiples of one timed run.
BURST_ROWS, BURST_RUNS = 30_000, 8
# The stream is long enough for several flushes and index builds.
STEADY_RUNS = 10
# Checking an answer takes longer than Quiver takes to give it.
CHECKED_ANSWERS = 1_000


class Steady(TypedDict):
    p50_ms: float
    p99_ms: float
    recall: float


class Result(TypedDict):
    seconds: float
    burst_rows: int
    steady: dict[str, Steady]
    rows_per_second: dict[str, float]


def steady(context: Context, server: servers.Server) -> Steady:
    data, seconds = context.words, STEADY_RUNS * context.options.seconds
    with streaming.Stream(server.url(), data, STEADY_RATE) as stream:
        latencies, answers = streaming.searching(server, data, seconds, stream)
    checked = random.Random(1).sample(answers, min(CHECKED_ANSWERS, len(answers)))
    recall = streaming.recall(checked, data, stream)
    wire.settle(server.pid)
    speed = wire.speed(latencies, seconds)
    return {"p50_ms": speed["p50_ms"], "p99_ms": speed["p99_ms"], "recall": recall}


def burst(server: servers.Server, batches: list[bytearray], seconds: float) -> float:
    """Rows a second. The time includes the background work, because Quiver acknowledges rows before it indexes them."""
    with wire.connect(server.url()) as connection:
        begun, rows = time.perf_counter(), 0
        for batch in batches:
            streaming.copy_at_once(connection.pgconn, batch)
            rows += streaming.BATCH
            if time.perf_counter() - begun > seconds:
                break
        copying = time.perf_counter() - begun
    background = wire.settle(server.pid)
    if background >= wire.SETTLE_SECONDS_MAX:
        raise RuntimeError(f"the server is still busy {background:.0f} s after the last row")
    return rows / (copying + background)


def measure(context: Context) -> Result:
    running, seconds = context.shared_servers().servers, context.options.seconds
    rows = context.size(BURST_ROWS, smoke=1_200)
    # The burst repeats neither the vectors nor the ids of the stream, whose rows stay because pgvector deletes slowly.
    first = streaming.PREPARED * streaming.BATCH
    starts = range(first, first + rows, streaming.BATCH)
    batches = [streaming.Batch(context.words, start).under(100 * streaming.FIRST + start) for start in starts]
    try:
        streams = {name: steady(context, server) for name, server in running.items()}
        rates = {name: burst(server, batches, BURST_RUNS * seconds) for name, server in running.items()}
    finally:
        context.stop_shared_servers()
    return {"seconds": seconds, "burst_rows": rows, "steady": streams, "rows_per_second": rates}


def render(result: Result) -> list[str]:
    seconds, streams = result["seconds"], result["steady"].values()
    method = f"""One client copies rows into the indexed table, in transactions of {streaming.BATCH} rows. For the ingest
        rate, it sends them as fast as the server accepts them, up to {result["burst_rows"]:,} rows or for
        {BURST_RUNS * seconds:g} s. The time includes the indexing and merging that follow in the background. For the other
        figures, it offers a steady {STEADY_RATE:,} rows a second for {STEADY_RUNS * seconds:g} s while a second client
        searches with an `hnsw.ef_search` of {streaming.EF}. A server with a lower ingest rate receives fewer rows. Recall
        counts all rows that were committed before the search began."""
    rows = [
        ["ingest rate, rows/s", *map(number, result["rows_per_second"].values())],
        ["median search during the stream, ms", *(number(it["p50_ms"], 2) for it in streams)],
        ["p99 during the stream, ms", *(number(it["p99_ms"], 2) for it in streams)],
        ["recall during the stream", *(f"{it['recall']:.3f}" for it in streams)],
    ]
    return [paragraph(method), table(["", *result["steady"]], rows)]


SECTION = Section("ingest", "Ingest", measure, render, shares_servers=True)
