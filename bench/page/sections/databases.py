"""The section on searches beside vector databases that run in the client's process."""

import contextlib
import importlib.metadata
import multiprocessing
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from typing import TypedDict

import embedded_databases
import index_only
import numpy as np
import wire
from embedded_databases import COLUMN, DATABASES
from harness import servers

from page.context import QUIVER, Context
from page.libpq_client import Client
from page.markdown import number, paragraph, ratio, span, table
from page.section import Section

EFS, RECALL, QUERIES = (10, 20, 40, 60, 80, 120, 160, 240, 400), 0.97, 100
# The values of the column. The empty one stands for no filter.
VALUES = ("", "noun", "verb", "adv")
PASS_SECONDS = 0.3
TUNED = f"{QUIVER}, tuned"

Truths = dict[str, list[set[int]]]
# For each value, the searches a second at the recall.
Speeds = dict[str, float | None]


class Result(TypedDict):
    queries: int
    shares: dict[str, float]
    speeds: dict[str, Speeds]


def speed_at_recall(search_at: Callable[[int], Callable[[int], list[int]]], truth: list[set[int]]) -> float | None:
    """`search_at` takes ef, and returns a function that runs the query with a number."""
    points = {}
    for ef in EFS:
        search, times = search_at(ef), list[float]()
        while sum(times) < PASS_SECONDS:
            begun = time.perf_counter()
            found = [search(query) for query in range(len(truth))]
            times.append(time.perf_counter() - begun)
        recall = sum(len(wanted & set(ids)) for wanted, ids in zip(truth, found, strict=True)) / sum(map(len, truth))
        points[ef] = {"recall": recall, "qps": len(truth) / min(times)}
        if recall >= RECALL:
            return index_only.speed_at(points, RECALL) or points[ef]["qps"]
    return None


def measure_peer(name: str, base: np.ndarray, values: list[str], queries: np.ndarray, truths: Truths) -> Speeds:
    with tempfile.TemporaryDirectory() as folder:
        search = DATABASES[name][1](folder, base, values)

        def speed(value: str) -> float | None:
            return speed_at_recall(lambda ef: lambda at: search(queries[at], ef, value or None), truths[value])

        return {value: speed(value) for value in truths}


def statement(value: str) -> str:
    where = f"WHERE {COLUMN} = '{value}'" if value else ""
    return wire.SEARCH.format(columns="id", where=where, k=embedded_databases.K)


def measure_quiver(url: str, queries: np.ndarray, truths: Truths) -> Speeds:
    parameters = [(wire.Vector(query),) for query in queries]
    with wire.connect(url) as connection, connection.cursor(binary=True) as cursor:

        def speed(value: str) -> float | None:
            sql = statement(value)

            def search_at(ef: int) -> Callable[[int], list[int]]:
                connection.execute(f"SET hnsw.ef_search = {ef}")
                return lambda at: [row[0] for row in cursor.execute(sql, parameters[at]).fetchall()]

            return speed_at_recall(search_at, truths[value])

        return {value: speed(value) for value in truths}


def measure_tuned(context: Context, queries: np.ndarray, truths: Truths) -> Speeds:
    with servers.quiver(context.options.quiver) as server, contextlib.ExitStack() as clients:
        with wire.connect(server.url()) as connection:
            connection.execute(f"{wire.TABLE} WITH (partition_key = {COLUMN})")
            wire.copy(connection, wire.copied(context.words))
            connection.execute(wire.INDEX)
            connection.execute("VACUUM ANALYZE")
        wire.settle(server.pid)

        def speed(value: str) -> float | None:
            sql = statement(value)
            return speed_at_recall(
                lambda ef: clients.enter_context(Client(server.url(), sql, queries, ef)), truths[value]
            )

        return {value: speed(value) for value in truths}


def measure(context: Context) -> Result:
    data = context.words
    queries, values = data.queries[:QUERIES], [row[COLUMN] for row in data.rows]
    masks = {value: np.array([value in ("", it) for it in values]) for value in VALUES}
    truths = {value: data.filtered_truth(mask, len(queries)) for value, mask in masks.items()}
    speeds = {QUIVER: measure_quiver(context.shared_servers().servers[QUIVER].url(), queries, truths)}
    speeds[TUNED] = measure_tuned(context, queries, truths)
    for name, (package, _) in DATABASES.items():
        # Each database has its own process, so that its threads and its crashes cannot affect the rest of the run.
        with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
            measured = process.submit(measure_peer, name, data.base, values, queries, truths).result()
        speeds[f"{name} {importlib.metadata.version(package)}"] = measured
    return {"queries": len(queries), "shares": {it: float(mask.mean()) for it, mask in masks.items()}, "speeds": speeds}


def ratios(result: Result, name: str) -> list[float]:
    """For each value, Quiver's speed divided by that of the fastest peer."""
    own, peers = result["speeds"][name], [it for other, it in result["speeds"].items() if other not in (QUIVER, TUNED)]
    return [(own[value] or 0) / max(peer[value] or 1 for peer in peers) for value in own]


def render(result: Result) -> list[str]:
    method = f"""The table shows the searches a second of one client at a recall of {RECALL}, interpolated between values of ef,
        over {result["queries"]} queries. Quiver answers over the wire through psycopg, and has no index on `{COLUMN}`. In the
        tuned row, `{COLUMN}` is the [partition key](guides/partition-keys.md), which gives each large group its own graph, and
        the client calls libpq directly. The others run in the client's Python process, and have an index on `{COLUMN}`.
        All have an HNSW index with an `m` of {embedded_databases.M} and an
        `ef_construction` of {embedded_databases.EF_CONSTRUCTION}, and all but Chroma keep one-byte codes. A dash means that an
        ef of {EFS[-1]} does not reach the recall."""
    shares = result["shares"].items()
    header = ["", *(f"`{COLUMN} = '{it}'` ({100 * share:.0f} %)" if it else "no filter" for it, share in shares)]
    rows = [[name, *map(number, speeds.values())] for name, speeds in result["speeds"].items()]
    rows += [[f"{name}: ratio to the fastest peer", *map(ratio, ratios(result, name))] for name in (QUIVER, TUNED)]
    return [paragraph(method), table(header, rows)]


def headline(result: Result) -> str:
    *others, last = DATABASES
    return f"""At equal recall, with and without filters, Quiver answers {span(ratios(result, QUIVER))} times as many searches over the
        wire as the fastest of {", ".join(others)} and {last} does in its own process, and
        {span(ratios(result, TUNED))} times as many with a partition key and libpq."""


SECTION = Section("databases", "Other vector databases", measure, render, headline, shares_servers=True)
