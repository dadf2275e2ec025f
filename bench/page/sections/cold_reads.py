"""The section on the first statements of a server whose data is only in a bucket."""

import functools
import pathlib
import tempfile
from typing import TypedDict

import cold
import numpy as np
from harness import cold_node, throttled_s3

from page.context import Context
from page.markdown import number, paragraph, table
from page.section import Section

# At this scale, `cold.Data` has each row of WordNet once.
SCALE = 0.5
# Each of these queries downloads megabytes from a server that is written in Python.
QUERIES = 30
LABELS = {
    "search": "search",
    "adjacent filter": f"search with `{cold.FILTERS['adjacent filter']}` (adjacent rows)",
    "scattered filter": f"search with `{cold.FILTERS['scattered filter']}` (scattered rows)",
    "lookup": "lookup by key",
}


class Result(TypedDict):
    latency: float
    table_bytes: int
    queries: int
    starts: int
    statements: dict[str, cold.FirstStatement]


def measure(context: Context) -> Result:
    scale, queries = context.size((SCALE, QUERIES), smoke=(0.015, 3))
    data = cold.Data(context.options.wordnet, scale, queries)
    with tempfile.TemporaryDirectory() as root, throttled_s3.bucket(pathlib.Path(root, "bucket")) as bucket:
        start = functools.partial(cold_node.started, context.options.quiver, pathlib.Path(root, "data"), bucket)
        with start("--cache-size", "30GB") as connection:
            data.load(connection, "words", len(data.vectors))
            size = cold.add_index(connection, "words", "hnsw", scale)
        statements = cold.first_statements(start, bucket, data, "words", context.turns)
    return {
        "latency": cold.LATENCY,
        "table_bytes": size,
        "queries": queries,
        "starts": context.turns,
        "statements": statements,
    }


def render(result: Result) -> list[str]:
    def row(kind: str, statement: cold.FirstStatement) -> list[str]:
        seconds, _, megabytes, trips = np.median(statement["costs"], axis=0)
        recall = "" if statement["recall"] is None else f"{statement['recall']:.2f}"
        return [LABELS[kind], number(1e3 * seconds, 2), number(megabytes, 2), f"{trips:.0f}", recall]

    method = f"""A server starts with an empty cache. Its table and HNSW index take {number(result["table_bytes"] / 1e6)} MB
        in a local S3 server, which delays each request by {1e3 * result["latency"]:g} ms and sends
        {cold.BANDWIDTH / 1e6:g} MB/s. Each figure is the median of {result["starts"]} starts, and recall is measured over
        {result["queries"]} uncached searches. *Round trips* are the longest chain of requests that follow each other."""
    header = ["first statement", "ms", "MB read", "round trips", "recall"]
    return [paragraph(method), table(header, (row(kind, it) for kind, it in result["statements"].items()))]


SECTION = Section("cold-reads", "Cold reads", measure, render)
