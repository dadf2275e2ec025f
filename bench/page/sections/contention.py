"""The section on clients that compete for rows, beside PostgreSQL."""

import functools
from typing import TypedDict

import contention
from harness import servers

from page.context import QUIVER, Context
from page.markdown import number, paragraph, ratio, table
from page.section import Section


class Result(TypedDict):
    jobs: int
    rows: int
    turns: int
    # The seconds of each task, by server.
    seconds: dict[str, dict[str, float]]


def measure(context: Context) -> Result:
    jobs, rows = context.size((100_000, 300_000), smoke=(200, 2_000))

    def backfills(server: servers.Server) -> dict[str, float]:
        kinds = {"backfill alone": False, "backfill beside a busy row": True}
        return {kind: contention.backfill(server, rows, is_busy) for kind, is_busy in kinds.items()}

    with servers.quiver(context.options.quiver) as quiver, context.postgresql() as postgresql:
        both = {QUIVER: quiver, "PostgreSQL": postgresql}
        queues = {name: jobs / contention.drain(server, jobs) for name, server in both.items()}
        medians = context.in_turns({name: functools.partial(backfills, server) for name, server in both.items()})
    seconds = {name: {"queue": queues[name], **medians[name]} for name in both}
    return {"jobs": jobs, "rows": rows, "turns": context.turns, "seconds": seconds}


def render(result: Result) -> list[str]:
    own, peer = result["seconds"].values()
    method = f"""In the queue, {contention.WORKERS} workers take {result["jobs"]:,} jobs. Each claims the oldest one with
        `FOR UPDATE SKIP LOCKED` and marks it as done, in one statement. The backfill updates {result["rows"]:,} rows, first alone
        and then while another client updates one of them 100 times a second. Its time is the median of {result["turns"]} runs."""
    rows = [[task, number(own[task], 2), number(peer[task], 2), ratio(own[task] / peer[task])] for task in own]
    return [paragraph(method), table(["", *(f"{name}, s" for name in result["seconds"]), "time ratio"], rows)]


SECTION = Section("contention", "Competing clients", measure, render)
