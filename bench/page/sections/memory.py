"""The section on the resident memory of a server that searches WordNet."""

import time
from typing import TypedDict

import wire

from page import passes
from page.context import Context
from page.markdown import number, paragraph, table
from page.section import Section

EF = 80
# The server returns freed memory to the operating system every ten seconds.
PURGE_SECONDS = 12


class Result(TypedDict):
    queries: int
    vector_bytes: int
    resident: dict[str, int]


def measure(context: Context) -> Result:
    data, server = context.words, context.shared_servers().restart_quiver()
    passes.run(wire.asking(server.url(), data, ef=EF)(0), 0)
    time.sleep(context.size(PURGE_SECONDS, smoke=0))
    return {"queries": len(data.queries), "vector_bytes": data.base.nbytes, "resident": wire.resident(server.pid)}


def render(result: Result) -> list[str]:
    method = f"""The table shows Quiver's resident memory after a restart and {result["queries"]:,} searches with an
        `hnsw.ef_search` of {EF}. The vectors alone take {number(result["vector_bytes"] / 1e6)} MB as 32-bit floats. The
        kernel can reclaim the pages of mapped files."""
    kinds = {"own_bytes": "private memory", "graph_bytes": "mapped index", "vector_bytes": "mapped table and vectors"}
    cells = [number(result["resident"][kind] / 1e6) for kind in kinds]
    return [paragraph(method), table(["", *kinds.values()], [["MB", *cells]])]


SECTION = Section("memory", "Memory", measure, render, shares_servers=True)
