"""Searches in whole passes over a fixed set of queries.

In a run of a fixed length, a slow server gets through fewer queries than a fast one, so their recalls would not compare.
"""

import time
from typing import TypedDict

import wire


class Passes(TypedDict):
    recall: float
    # The number of queries that returned fewer rows than qualify.
    short: int
    qps: float


def run(client: wire.Asking, seconds: float) -> Passes:
    """Runs one pass for the recall. It counts as a warm-up, and more passes are timed, unless it took `seconds`."""
    queries = len(client.truth)
    with client as search:

        def timed_pass() -> float:
            begun = time.perf_counter()
            for query in range(queries):
                search(query)
            return time.perf_counter() - begun

        times = [timed_pass()]
        hits, wanted, short = client.told()
        if times[0] < seconds:
            times.clear()
            while sum(times) < seconds:
                times.append(timed_pass())
    return {"recall": hits / wanted, "short": short, "qps": queries * len(times) / sum(times)}
