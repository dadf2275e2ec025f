"""The section on the index alone, beside vector search libraries."""

import importlib.metadata
import multiprocessing
import types
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from typing import TypedDict, cast

import index_only

from page.context import QUIVER, Context
from page.markdown import number, paragraph, table
from page.section import Section

# On WordNet these enclose the recalls of the table, and a higher one would take as long as all of them.
EFS = (10, 20, 40, 60, 80, 120, 160)
PACKAGES = {"faiss": "faiss-cpu", "faiss SQ8": "faiss-cpu", "ScaNN": "scann", "SVS": "scalable-vs", "VSAG": "pyvsag"}
NOTES = {
    "hnsw_rs": "hnsw_rs uses Quiver's distance kernel.",
    "SVS": "SVS searches 16-bit floats, without its proprietary codes for Intel's CPUs.",
    "ScaNN": "ScaNN is called from Python once for each query.",
    "VSAG": "VSAG is called from Python once for each query.",
}


class Sweep(TypedDict):
    build_s: float
    bytes: int | None
    # The recall and the queries a second, by ef.
    ef: dict[str, dict[str, float]]


class Result(TypedDict):
    sweeps: dict[str, Sweep]
    versions: dict[str, str]


def sweep_quiver(context: Context, efs: Sequence[int], quantization: str = "auto") -> Sweep:
    return cast(Sweep, index_only.ours(context.words, context.sweep, efs, quantization))


def measure(context: Context) -> Result:
    data = context.words
    vectors = types.SimpleNamespace(base=data.base, queries=data.queries, truth=data.truth)
    result: Result = {"sweeps": {QUIVER: sweep_quiver(context, EFS)}, "versions": {}}
    for name in context.options.libraries:
        # Each library has its own process, so that its thread pools and its crashes cannot affect the rest of the run.
        with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
            sweep = process.submit(index_only.theirs, index_only.LIBRARIES[name], vectors, EFS).result()
        result["sweeps"][name] = cast(Sweep, sweep)
        result["versions"][name] = importlib.metadata.version(PACKAGES.get(name, name))
    result["sweeps"]["hnsw_rs"] = sweep_quiver(context, EFS, "hnsw_rs")
    return result


def render(result: Result) -> list[str]:
    def row(name: str, sweep: Sweep) -> list[str]:
        speeds = (index_only.speed_at(sweep["ef"], recall) for recall in index_only.RECALLS)
        return [f"{name} {result['versions'].get(name, '')}".strip(), f"{sweep['build_s']:.1f}", *map(number, speeds)]

    notes = " ".join(note for name, note in NOTES.items() if name in result["sweeps"])
    method = f"""Quiver's index runs without a server here, beside libraries in their own processes. Each builds its index
        with {index_only.BUILD_THREADS} threads, an `m` of {index_only.M} and an `ef_construction` of
        {index_only.EF_CONSTRUCTION} or their equivalents, and searches with one thread. Speeds are the best of
        {index_only.PASSES} passes, interpolated between values of ef from {EFS[0]} to {EFS[-1]}. A dash means that no two
        of them enclose the recall. {notes}"""
    header = ["", "build, s", *(f"searches/s at recall {recall}" for recall in index_only.RECALLS)]
    return [paragraph(method), table(header, (row(name, sweep) for name, sweep in result["sweeps"].items()))]


SECTION = Section("libraries", "The index beside libraries", measure, render)
