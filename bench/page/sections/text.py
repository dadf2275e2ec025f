"""The section on text search: ts_rank beside PostgreSQL, and BM25 beside tantivy."""

import importlib.metadata
import random
from typing import TypedDict

import text_search
import wire
from harness import servers

from page.context import QUIVER, Context
from page.markdown import number, paragraph, table
from page.section import Section

QUERIES = 50
BM25_WORDS = (1, 3, 10)
# Quiver stems as PostgreSQL 16 does, and PostgreSQL 18 has other stems for a few words, such as "added".
DIFFERING_MAX = 2


class Result(TypedDict):
    texts: int
    characters: int
    queries: int
    tantivy: str
    ranked: text_search.Comparison
    bm25: text_search.Comparison


def measure(context: Context) -> Result:
    texts = [f"{', '.join(row['words'])}: {row['gloss']}" for row in context.words.rows]
    # The queries are drawn from the first texts, and WordNet is sorted by category.
    random.Random(7).shuffle(texts)
    with servers.quiver(context.options.quiver) as quiver, wire.connect(quiver.url()) as ours:
        data = text_search.Data(texts, context.size(QUERIES, smoke=3), ours)
        with context.postgresql() as postgresql, wire.connect(postgresql.url()) as theirs:
            ranked = text_search.compare_ranked(data, ours, theirs, DIFFERING_MAX)
        bm25 = text_search.compare_bm25(data, ours, text_search.load_docs(data, ours), BM25_WORDS)
    return {
        "texts": len(texts),
        "characters": sum(map(len, texts)),
        "queries": data.count,
        "tantivy": importlib.metadata.version("tantivy"),
        "ranked": ranked,
        "bm25": bm25,
    }


def comparison(title: str, peer: str, measured: text_search.Comparison) -> str:
    rows = []
    for side, name in enumerate([QUIVER, peer]):
        index, times = measured["indexes"][side], (number(both[side], 2) for both in measured["queries"].values())
        rows.append([name, *times, number(index["seconds"], 2), number(index["bytes"] / 1e6, 2)])
    return table([title, *(f"{kind}, ms" for kind in measured["queries"]), "build, s", "index, MB"], rows)


def render(result: Result) -> list[str]:
    method = f"""The texts are WordNet's {result["texts"]:,} entries, with {number(result["characters"] / 1e6, 2)} million
        characters. Each time is the mean of {result["queries"]} queries for the top ten, whose words are drawn from the
        texts. `ts_rank` is timed at the client. BM25 is timed inside the server, because tantivy is a library. For
        tantivy, only the search call is timed, and Python feeds the build on one thread. Quiver's time includes the
        fixed cost of a statement, which is a large share with so little text."""
    return [
        paragraph(method),
        comparison("`ts_rank` with a `gin` index", "PostgreSQL", result["ranked"]),
        comparison("BM25", f"tantivy {result['tantivy']}", result["bm25"]),
    ]


SECTION = Section("text", "Text search", measure, render)
