"""Formats paragraphs, tables and numbers as Markdown."""

import math
import re
import textwrap
from collections.abc import Iterable, Sequence

WIDTH = 130
CODE_OR_LINK = re.compile(r"`[^`]*`|\[[^\]]*\]\([^)]*\)")


def paragraph(text: str, first: str = "") -> str:
    """Wraps the text anew, but not inside code or links. `first` begins the first line, and the others are indented."""
    joined = CODE_OR_LINK.sub(lambda found: found[0].replace(" ", "\0"), " ".join(text.split()))
    wrapper = textwrap.TextWrapper(WIDTH, first, " " * len(first), break_long_words=False, break_on_hyphens=False)
    return wrapper.fill(joined).replace("\0", " ")


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """The first column is a label, and the others are aligned as numbers."""
    lines = [header, ["---", *["---:"] * (len(header) - 1)], *rows]
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def number(value: float | None, digits: int = 3) -> str:
    """Rounds to significant digits, because speeds vary too much for more. A dash stands for a missing value."""
    if value is None:
        return "–"
    if value == 0:
        return "0"
    rounded = float(f"{value:.{digits}g}")
    return f"{rounded:,.{max(0, digits - 1 - math.floor(math.log10(abs(rounded))))}f}"


def ratio(value: float) -> str:
    return number(value, 2)


def span(ratios: Iterable[float]) -> str:
    """The lowest and the highest ratio, or one of them if both read the same."""
    ordered = sorted(ratios)
    return " to ".join(dict.fromkeys([ratio(ordered[0]), ratio(ordered[-1])]))


def listed(items: Iterable[object], last: str = "and") -> str:
    *others, final = map(str, items)
    return f"{', '.join(others)} {last} {final}" if others else final
