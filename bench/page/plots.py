"""Gives all plots of the page one style, and the same bytes for the same figures."""

import contextlib
import pathlib
from collections.abc import Iterator

import matplotlib
from matplotlib import ticker
from matplotlib.axes import Axes
from matplotlib.figure import Figure

from page.context import PGVECTOR, QUIVER

COLOURS = {QUIVER: "tab:blue", PGVECTOR: "tab:orange"}


@contextlib.contextmanager
def speeds(path: pathlib.Path, x_label: str) -> Iterator[Axes]:
    """Axes with searches a second on a logarithmic scale. The plot is saved at the end of the block."""
    figure = Figure(figsize=(7, 4.2))
    axes = figure.subplots()
    axes.set(xlabel=x_label, ylabel="searches a second", yscale="log")
    yield axes
    axes.yaxis.set_major_locator(ticker.LogLocator(subs=(1, 2, 5)))
    axes.yaxis.set_major_formatter("{x:,g}")
    axes.yaxis.set_minor_formatter(ticker.NullFormatter())
    axes.grid(alpha=0.3)
    axes.legend()
    with matplotlib.rc_context({"svg.hashsalt": "quiver"}):
        figure.savefig(path, metadata={"Date": None}, bbox_inches="tight")
