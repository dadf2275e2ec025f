"""The section on the size, recall and speed of the index with each kind of codes."""

from typing import TypedDict

from page.context import Context
from page.markdown import paragraph, ratio, table
from page.section import Section
from page.sections.libraries import Sweep, sweep_quiver

# The first is the default.
KINDS = ("sq8", "rabitq4", "rabitq1")
EF = 40


class Result(TypedDict):
    rows: int
    sweeps: dict[str, Sweep]


def measure(context: Context) -> Result:
    return {"rows": len(context.words.base), "sweeps": {it: sweep_quiver(context, [EF], it) for it in KINDS}}


def render(result: Result) -> list[str]:
    def row(kind: str, sweep: Sweep) -> list[str]:
        own, default = sweep["ef"][str(EF)], result["sweeps"][KINDS[0]]["ef"][str(EF)]
        size = (sweep["bytes"] or 0) / result["rows"]
        return [f"`{kind}`", f"{size:,.0f}", f"{own['recall']:.3f}", ratio(own["qps"] / default["qps"])]

    method = f"""The index runs alone as above, with an ef of {EF} and different [codes](guides/indexes.md#quantization).
        Its file holds the graph and the codes, but not the full vectors by which a search re-ranks its candidates."""
    header = ["`quantization`", "index file, bytes a vector", "recall", f"speed relative to `{KINDS[0]}`, the default"]
    return [paragraph(method), table(header, (row(kind, sweep) for kind, sweep in result["sweeps"].items()))]


SECTION = Section("quantization", "Quantization", measure, render)
