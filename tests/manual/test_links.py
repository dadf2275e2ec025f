"""Every relative link in every Markdown file leads to a file and a heading that exist."""

import re
from pathlib import Path

import pages
import pytest

EXTERNAL = re.compile(r"[a-z]+:")


def broken_links(page: Path) -> list[str]:
    broken = []
    for link in pages.links(page.read_text()):
        if EXTERNAL.match(link):
            continue
        path, _, anchor = link.partition("#")
        target = page.parent / path if path else page
        if not target.exists() or (anchor and anchor not in pages.anchors(target.read_text())):
            broken.append(link)
    return broken


@pytest.mark.parametrize("page", pages.markdown_files(), ids=pages.name_of)
def test_links_lead_somewhere(page: Path) -> None:
    assert broken_links(page) == []


def test_the_table_of_contents_lists_every_page() -> None:
    docs = pages.ROOT / "docs"
    listed = {(docs / link.partition("#")[0]).resolve() for link in pages.links((docs / "README.md").read_text())}
    assert [pages.name_of(page) for page in sorted(set(docs.rglob("*.md")) - listed)] == ["docs/README.md"]


def test_missing_files_and_headings_are_noticed(tmp_path: Path) -> None:
    (tmp_path / "b.md").write_text("# `quiver.nodes`, again\n```sh\n# comment\n```\n")
    page = tmp_path / "a.md"
    page.write_text("[1](b.md#quivernodes-again) [2](b.md#comment) ![3](c.svg) [4](#none) `a[1](code)` [5](https://x)")
    assert broken_links(page) == ["b.md#comment", "c.svg", "#none"]
