"""The section on filtered searches beside pgvector."""

import pathlib
from typing import TypedDict

import wire

from page import passes, plots
from page.context import PGVECTOR, QUIVER, Context
from page.markdown import listed, number, paragraph, ratio, span, table
from page.section import Section

# From the narrowest to the widest. `pos` and `lexname` correlate with the vectors, and the other columns do not.
FILTERS = (
    "lexname = 'noun.motive'",
    "id % 1000 = 0",
    "lexname = 'noun.food'",
    "id % 20 = 0",
    "pos = 'verb'",
    "pointers >= 5",
    "id % 2 = 0",
    "pos = 'noun'",
)
EFS, RECALL = (40, 100, 400), 0.98
# pgvector takes seconds for so many queries with a narrow filter.
QUERIES = 50
# Without iterative scans, pgvector returns too few rows for most of the filters.
ITERATIVE = "hnsw.iterative_scan = strict_order"
PLOT = "benchmarks-filters.svg"


class Tuned(passes.Passes):
    ef: int


class Filter(TypedDict):
    where: str
    share: float
    servers: dict[str, Tuned]


class Result(TypedDict):
    queries: int
    seconds: float
    filters: list[Filter]


def tune(context: Context, name: str, where: str, truth: list[set[int]]) -> Tuned:
    """The run with the lowest ef that reaches the recall, or else the one with the best recall."""
    url = context.shared_servers().servers[name].url()
    settings = [f"SET {ITERATIVE}"] if name == PGVECTOR else []
    runs: list[Tuned] = []
    for ef in EFS:
        client = wire.asking(url, context.words, ef=ef, where=where, settings=settings, truth=truth)(0)
        runs.append({**passes.run(client, context.options.seconds), "ef": ef})
        if runs[-1]["recall"] >= RECALL:
            break
    return max(runs, key=lambda run: run["recall"])


def measure(context: Context) -> Result:
    data = context.words
    queries = min(QUERIES, len(data.queries))
    filters: list[Filter] = []
    for where in wire.FILTERS if context.options.has_all_filters else FILTERS:
        mask = data.mask(where)
        # The rows of a smoke run lack the rarest categories.
        if mask.any():
            truth = data.filtered_truth(mask, queries)
            tuned = {name: tune(context, name, where, truth) for name in (QUIVER, PGVECTOR)}
            filters.append({"where": where, "share": float(mask.mean()), "servers": tuned})
    filters.sort(key=lambda it: it["share"])
    return {"queries": queries, "seconds": context.options.seconds, "filters": filters}


def speedup(it: Filter) -> float:
    return it["servers"][QUIVER]["qps"] / it["servers"][PGVECTOR]["qps"]


def render(result: Result) -> list[str]:
    def row(it: Filter) -> list[str]:
        cells = [f"`{it['where']}`", f"{number(100 * it['share'], 2)} %"]
        for run in it["servers"].values():
            short = f" ({run['short']} short)" if run["short"] else ""
            cells += [str(run["ef"]), f"{run['recall']:.3f}{short}", number(run["qps"])]
        return [*cells, ratio(speedup(it))]

    method = f"""One client repeats {result["queries"]} queries on the same table for at least {result["seconds"]:g} s.
        Each server uses the lowest `hnsw.ef_search` of {listed(EFS)} that reaches a recall of {RECALL}, or else the one
        with the best recall. pgvector has `{ITERATIVE}`. The columns `pos`, `lexname` and `pointers` have no index on
        either server, although a B-tree would help pgvector with the narrowest filters. A result is *short* if it has
        too few rows."""
    columns = [it for name in (QUIVER, PGVECTOR) for it in (f"{name}: ef", "recall", "searches/s")]
    return [
        paragraph(method),
        table(["filter", "rows that pass", *columns, "speed ratio"], map(row, result["filters"])),
        f"![Searches a second against the share of rows that pass the filter]({PLOT})",
    ]


def headline(result: Result) -> str:
    filters = result["filters"]
    own, peer = (min(it["servers"][name]["recall"] for it in filters) for name in (QUIVER, PGVECTOR))
    return f"""With filters that no B-tree serves, Quiver answers {span(map(speedup, filters))} times as many searches.
        Its lowest recall is {own:.3f}, and pgvector's is {peer:.3f}."""


def draw(result: Result, path: pathlib.Path) -> None:
    shares = [100 * it["share"] for it in result["filters"]]
    with plots.speeds(path, "rows that pass the filter, %") as axes:
        for (name, colour), marker in zip(plots.COLOURS.items(), "os", strict=True):
            axes.plot(
                shares, [it["servers"][name]["qps"] for it in result["filters"]], marker, color=colour, label=name
            )
        axes.set_xscale("log")
        axes.xaxis.set_major_formatter("{x:g}")


SECTION = Section("filters", "Filters", measure, render, headline, {PLOT: draw}, shares_servers=True)
