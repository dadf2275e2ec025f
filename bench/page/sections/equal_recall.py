"""The section on the throughput of Quiver and pgvector at the same recall, with L2 and cosine distance."""

import functools
from typing import TypedDict

import datasets
import numpy as np
import wire

from page.context import PGVECTOR, QUIVER, Context
from page.libpq_client import Client
from page.markdown import number, paragraph, ratio, span, table
from page.section import Section

RECALL, CLIENTS, K = 0.98, 8, 10
EFS = range(24, 81, 2)
COSINE_INDEX = wire.INDEX.replace("words_idx", "words_cosine").replace("l2", "cosine")


class Speed(TypedDict):
    ef: int
    recall: float
    qps: float


# By distance and server.
Result = dict[str, dict[str, Speed]]


def compare(context: Context, urls: dict[str, str], operator: str, truth: np.ndarray) -> dict[str, Speed]:
    queries, seconds = context.words.queries, 2 * context.options.seconds
    sql = wire.SEARCH.format(columns="id", where="", k=K).replace("<->", operator)

    def lowest_ef(url: str) -> tuple[int, float]:
        for ef in EFS:
            with Client(url, sql, queries, ef) as search:
                recall = sum(len(set(search(at)) & set(wanted)) for at, wanted in enumerate(truth)) / truth.size
            if recall >= RECALL:
                break
        return ef, recall

    def speed(url: str, ef: int) -> dict[str, float]:
        step = len(queries) // CLIENTS
        latencies, _ = wire.together(CLIENTS, seconds, lambda client: Client(url, sql, queries, ef, client * step))
        return {"qps": len(latencies) / seconds}

    found = {name: lowest_ef(url) for name, url in urls.items()}
    medians = context.in_turns({name: functools.partial(speed, url, found[name][0]) for name, url in urls.items()})
    return {name: Speed(ef=ef, recall=recall, qps=medians[name]["qps"]) for name, (ef, recall) in found.items()}


def measure(context: Context) -> Result:
    data, servers = context.words, context.shared_servers().servers
    urls = {name: server.url() for name, server in servers.items()}

    def on_both(sql: str) -> None:
        for server in servers.values():
            with wire.connect(server.url()) as connection:
                connection.execute(sql)
                connection.execute("CHECKPOINT")
            wire.settle(server.pid)

    result = {"L2": compare(context, urls, "<->", data.truth[:, :K])}
    directions = data.base / np.linalg.norm(data.base, axis=1, keepdims=True)
    try:
        on_both(COSINE_INDEX)
        return result | {"cosine": compare(context, urls, "<=>", datasets.nearest(directions, data.queries, K))}
    finally:
        on_both("DROP INDEX IF EXISTS words_cosine")


def speedup(speeds: dict[str, Speed]) -> float:
    return speeds[QUIVER]["qps"] / speeds[PGVECTOR]["qps"]


def render(result: Result) -> list[str]:
    def row(distance: str, speeds: dict[str, Speed]) -> list[str]:
        cells = (cell for it in speeds.values() for cell in (str(it["ef"]), f"{it['recall']:.3f}", number(it["qps"])))
        return [distance, *cells, ratio(speedup(speeds))]

    method = f"""On the same table, each server uses the lowest even `hnsw.ef_search` from {EFS[0]} on that reaches a recall of
        {RECALL}. The {CLIENTS} clients are Python processes that call libpq directly, which leaves more of the shared cores to
        the servers than psycopg's cursors do."""
    columns = [it for name in (QUIVER, PGVECTOR) for it in (f"{name}: ef", "recall", "searches/s")]
    return [paragraph(method), table(["distance", *columns, "speed ratio"], (row(*it) for it in result.items()))]


def headline(result: Result) -> str:
    return f"""At a recall of {RECALL}, with {CLIENTS} clients that call libpq directly, Quiver answers
        {span(map(speedup, result.values()))} times as many searches as pgvector."""


SECTION = Section("equal-recall", "Throughput at equal recall", measure, render, headline, shares_servers=True)
