"""Reads the repository's Markdown files: their code blocks, links and anchors."""

import os
import re
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# Directories that hold build output or other people's files.
FOREIGN = {"target", "node_modules", "out", "venv"}

FENCE = re.compile(r"^(?P<indent> *)```(?P<language>\w*)\n(?P<code>.*?)^(?P=indent)```$", re.MULTILINE | re.DOTALL)
NOT_RUN = re.compile(r"<!-- not run: .+ -->\s*\Z")
CODE_SPAN = re.compile(r"`[^`\n]*`")
LINK = re.compile(r"\]\(([^)\s]+)(?: \"[^\"]*\")?\)|^\[[^\]]+\]: +(\S+)", re.MULTILINE)
HEADING = re.compile(r"^#{1,6} +(.+)$", re.MULTILINE)
RUNNABLE = {"sh", "sql", "python"}


@dataclass(frozen=True)
class Example:
    """A code block that a reader would run, with the output that the page prints for it."""

    line: int
    language: str
    code: str
    output: str | None


def markdown_files() -> list[Path]:
    found = []
    for directory, children, files in os.walk(ROOT):
        children[:] = [child for child in children if child not in FOREIGN and not child.startswith(".")]
        found += [Path(directory, name) for name in files if name.endswith(".md")]
    return sorted(found)


def name_of(page: Path) -> str:
    return str(page.relative_to(ROOT))


def examples(text: str) -> list[Example]:
    """The `sh`, `sql` and `python` blocks of a page, except those after a comment `<!-- not run: REASON -->`.

    A `text` block that directly follows an example is its output.
    """
    blocks = list(FENCE.finditer(text))
    found = []
    for block, following in zip(blocks, [*blocks[1:], None], strict=False):
        line = text.count("\n", 0, block.start()) + 1
        if NOT_RUN.search(text, 0, block.start()):
            continue
        if block["language"] not in RUNNABLE:
            # A block tagged `bash` or `psql` would silently escape the test.
            assert block["language"] in {"", "text", "toml"}, f"line {line}: unknown language {block['language']}"
            continue
        is_adjacent = following is not None and not text[block.end() : following.start()].strip()
        output = following["code"] if following and is_adjacent and following["language"] == "text" else None
        found.append(Example(line, block["language"], block["code"], output))
    return found


def matches(printed: str, actual: str) -> bool:
    """Whether a command's output is what the page prints, apart from blank lines and spaces at the ends of lines.

    In the page, `…` stands for any text within a line, and a line of only `…` for any number of lines.
    """

    def lines(text: str) -> list[str]:
        return [line.rstrip() for line in text.splitlines() if line.strip()]

    def pattern(line: str) -> str:
        return r"(?:.*\n)*" if line.strip() == "…" else ".*".join(map(re.escape, line.split("…"))) + r"\n"

    expected = "".join(map(pattern, lines(printed)))
    return re.fullmatch(expected, "".join(f"{line}\n" for line in lines(actual))) is not None


def links(text: str) -> list[str]:
    prose = CODE_SPAN.sub("", FENCE.sub("", text))
    return [inline or defined for inline, defined in LINK.findall(prose)]


def anchors(text: str) -> set[str]:
    """The anchors that GitHub gives the headings of a page."""
    seen: Counter[str] = Counter()
    found = set()
    for heading in HEADING.findall(FENCE.sub("", text)):
        words = re.sub(r"\[([^\]]*)\]\([^)]*\)", r"\1", heading).strip().lower()
        slug = re.sub(r"[^\w\- ]", "", words).replace(" ", "-")
        found.add(f"{slug}-{seen[slug]}" if seen[slug] else slug)
        seen[slug] += 1
    return found


def section(text: str, heading: str) -> str:
    """The text below a second-level heading, up to the next one."""
    found = re.search(rf"^## {re.escape(heading)}\n(.*?)(?=^## |\Z)", text, re.MULTILINE | re.DOTALL)
    assert found, f'the page has no section "{heading}"'
    return found[1]
