"""The interface of a section of the page."""

import pathlib
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Generic, TypeVar

from page.context import Context

# A result is stored as JSON, so it consists of TypedDicts, lists, strings and numbers.
Result = TypeVar("Result")


@dataclass(frozen=True)
class Section(Generic[Result]):
    """Only `measure` sees the options. The result therefore includes each parameter that an option can change."""

    # Names the section for `--only`, and its stored result.
    name: str
    title: str
    measure: Callable[[Context], Result]
    # Returns the Markdown blocks below the heading: the method, and then the tables.
    render: Callable[[Result], list[str]]
    # Returns an item for the list in the README.
    headline: Callable[[Result], str] | None = None
    # The functions that draw the section's plots, by file name.
    plots: Mapping[str, Callable[[Result, pathlib.Path], None]] = field(default_factory=dict)
    # Whether `measure` calls `Context.shared_servers`. Those servers are stopped before any other section.
    shares_servers: bool = False
