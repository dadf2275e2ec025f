"""The section on the cost of replication: three nodes beside a single server."""

import contextlib
import functools
from collections.abc import Callable
from typing import TypedDict

import cluster
import wire
from harness import servers

from page.context import Context
from page.markdown import paragraph, table
from page.section import Section

CLIENTS = 8
# The reads come first, because writes revoke the read leases of followers.
STATEMENTS = {"look-up by key": "lookup by key", "search": "vector search", "INSERT of a row": "`INSERT` of one row"}
SINGLE, LEADER, FOLLOWER = "single server", "leader", "follower"


class Result(TypedDict):
    rows: int
    turns: int
    # Statements a second, by statement and server.
    speeds: dict[str, dict[str, float]]


def figures(run: Callable[[], float]) -> dict[str, float]:
    return {"qps": run()}


def measure(context: Context) -> Result:
    words, binary = context.words, context.options.quiver
    data = words.sample(min(cluster.PIECES * 500, len(words.base)), len(words.queries))
    speeds = {}
    with contextlib.ExitStack() as running:
        single = running.enter_context(servers.quiver(binary, has_nodes=False))
        cluster.prepare(single, data)
        leader, follower = cluster.three_nodes(running, binary, data, writes=None)
        wire.settle(single.pid)
        places = {SINGLE: single, LEADER: leader, FOLLOWER: follower}
        runs = {name: cluster.speeds(server, data, context.options.seconds) for name, server in places.items()}
        for statement in STATEMENTS:
            key = f"{statement}, {CLIENTS} clients"
            medians = context.in_turns({name: functools.partial(figures, runs[name][key]) for name in places})
            speeds[statement] = {name: median["qps"] for name, median in medians.items()}
    return {"rows": len(data.base), "turns": context.turns, "speeds": speeds}


def render(result: Result) -> list[str]:
    method = f"""Three nodes run on this one machine and share its cores and its disk, so the table shows the cost of
        replication and not the gain from more machines. pgbench connects {CLIENTS} clients to one node. Reads are
        linearizable and use a table of {result["rows"]:,} rows. Each figure is the median throughput of {result["turns"]}
        runs, relative to that of a single server."""
    rows = [
        [STATEMENTS[statement], *(f"{100 * speeds[name] / speeds[SINGLE]:.0f} %" for name in (LEADER, FOLLOWER))]
        for statement, speeds in result["speeds"].items()
    ]
    return [paragraph(method), table(["statement", "on the leader", "on a follower"], rows)]


SECTION = Section("clusters", "Clusters", measure, render)
