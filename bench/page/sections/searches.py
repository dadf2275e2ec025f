"""The section on unfiltered searches beside pgvector, with the plot of recall against speed."""

import functools
import pathlib
from typing import TypedDict

import wire

from page import passes, plots
from page.context import PGVECTOR, QUIVER, Context
from page.markdown import number, paragraph, ratio, span, table
from page.section import Section

EFS = (20, 40, 80, 160)
PLOT, PLOT_TITLE = "benchmarks-recall.svg", "Recall against searches a second, for Quiver and pgvector"


class Speed(TypedDict):
    recall: float
    qps: float
    p99_ms: float


class Point(TypedDict):
    clients: int
    ef: int
    servers: dict[str, Speed]


class Result(TypedDict):
    rows: int
    dimensions: int
    queries: int
    turns: int
    seconds: float
    points: list[Point]


def measure(context: Context) -> Result:
    data, seconds = context.words, context.options.seconds
    urls = {name: server.url() for name, server in context.shared_servers().servers.items()}
    points: list[Point] = []
    for ef in EFS:
        recalls = {name: passes.run(wire.asking(url, data, ef=ef)(0), 0)["recall"] for name, url in urls.items()}
        for clients in wire.CLIENTS:
            search = functools.partial(wire.searches, data=data, seconds=seconds, ef=ef, clients=clients)
            medians = context.in_turns({name: functools.partial(search, url) for name, url in urls.items()})
            speeds = {
                name: Speed(recall=recalls[name], qps=it["qps"], p99_ms=it["p99_ms"]) for name, it in medians.items()
            }
            points.append({"clients": clients, "ef": ef, "servers": speeds})
    return {
        "rows": len(data.base),
        "dimensions": data.base.shape[1],
        "queries": len(data.queries),
        "turns": context.turns,
        "seconds": seconds,
        "points": sorted(points, key=lambda point: point["clients"]),
    }


def speedup(point: Point) -> float:
    return point["servers"][QUIVER]["qps"] / point["servers"][PGVECTOR]["qps"]


def render(result: Result) -> list[str]:
    def row(point: Point) -> list[str]:
        cells = [str(point["clients"]), str(point["ef"])]
        for speed in point["servers"].values():
            cells += [f"{speed['recall']:.3f}", number(speed["qps"]), number(speed["p99_ms"], 2)]
        return [*cells, ratio(speedup(point))]

    method = f"""Both servers have {result["rows"]:,} vectors of {result["dimensions"]} dimensions in an HNSW index with
        `{wire.INDEX.partition("WITH ")[2].strip("()")}`. Each client is a Python process that uses psycopg with prepared
        statements and binary parameters. Recall is measured over {result["queries"]:,} queries. The servers take turns,
        and each speed is the median of {result["turns"]} runs of {result["seconds"]:g} s."""
    columns = [it for name in (QUIVER, PGVECTOR) for it in (f"{name}: recall", "searches/s", "p99, ms")]
    header = ["clients", "`hnsw.ef_search`", *columns, "speed ratio"]
    return [paragraph(method), table(header, map(row, result["points"])), f"![{PLOT_TITLE}]({PLOT})"]


def headline(result: Result) -> str:
    points = result["points"]
    one, many = (span(speedup(point) for point in points if point["clients"] == count) for count in wire.CLIENTS)
    gap = max(abs(point["servers"][QUIVER]["recall"] - point["servers"][PGVECTOR]["recall"]) for point in points)
    return f"""Over {result["rows"]:,} vectors of {result["dimensions"]} dimensions, Quiver answers {one} times as many
        searches a second as pgvector with one client, and {many} times as many with {wire.CLIENTS[-1]} clients. Both use
        the same `ef_search`, and their recalls differ by at most {gap:.3f}."""


def draw(result: Result, path: pathlib.Path) -> None:
    with plots.speeds(path, "recall@10") as axes:
        for name, colour in plots.COLOURS.items():
            for clients, style in zip(wire.CLIENTS, ("-o", "--s"), strict=True):
                line = [point["servers"][name] for point in result["points"] if point["clients"] == clients]
                label = f"{name}, {clients} client{'s' * (clients > 1)}"
                axes.plot([it["recall"] for it in line], [it["qps"] for it in line], style, color=colour, label=label)


SECTION = Section("searches", "Searches", measure, render, headline, {PLOT: draw}, shares_servers=True)
