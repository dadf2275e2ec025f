"""A corpus of real English paragraphs from Debian's dictionaries and manuals.

    python bench/texts.py [ROWS]

The packages are fetched with `apt-get download` and are not installed. Their paragraphs are kept in `$XDG_CACHE_HOME/quiver/texts`,
and running this file fills that cache.
"""

import gzip
import html
import os
import pathlib
import random
import re
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Iterator

CACHE = pathlib.Path(os.environ.get("XDG_CACHE_HOME", pathlib.Path.home() / ".cache")) / "quiver" / "texts"
# Packages of Debian 12, with the files that hold their prose. They are used in this order until there are enough paragraphs.
PACKAGES = {
    "dict-gcide": r"\.dict\.dz$",
    "linux-doc-6.1": r"/Documentation/(?!translations/).*\.(rst|txt|yaml)\.gz$",
    "dict-wn": r"\.dict\.dz$",
    "dict-foldoc": r"\.dict\.dz$",
    "python3.11-doc": r"\.rst\.txt$",
    "perl-doc": r"\.pod$",
    "postgresql-doc-15": r"\.html$",
    "openjdk-17-doc": r"\.html$",
    "libboost1.81-doc": r"\.html$",
    "python-scipy-doc": r"\.html$",
    "erlang-doc": r"\.html$",
    "dict-freedict-eng-deu": r"\.dict\.dz$",
}
WORDS_MIN, CHARACTERS_MAX = 8, 2_000
WORD = re.compile(r"[A-Za-z]{2,}")
# A blank line ends a paragraph. WordNet has none between its entries.
PARAGRAPH_END, ENTRY_END = re.compile(r"\n\s*\n"), re.compile(r"\n(?=\S)")
HTML_CODE = re.compile(r"<(script|style)\b.*?</\1>", re.DOTALL)
HTML_BLOCK, HTML_TAG = re.compile(r"</?(p|div|dd|li|tr|pre|h\d)\b[^>]*>"), re.compile(r"<[^>]*>")


def files(package: str) -> Iterator[str]:
    """The texts of a package's files that hold prose."""
    with tempfile.TemporaryDirectory(prefix="texts-") as folder:
        subprocess.run(["apt-get", "-qq", "download", package], cwd=folder, check=True, stdout=subprocess.DEVNULL)
        [archive] = pathlib.Path(folder).glob("*.deb")
        with (
            subprocess.Popen(["dpkg-deb", "--fsys-tarfile", archive], stdout=subprocess.PIPE) as unpacking,
            tarfile.open(fileobj=unpacking.stdout, mode="r|") as members,
        ):
            for member in members:
                if member.isfile() and re.search(PACKAGES[package], member.name):
                    file = members.extractfile(member)
                    assert file is not None
                    data = gzip.decompress(file.read()) if member.name.endswith((".gz", ".dz")) else file.read()
                    text = data.decode(errors="ignore").replace("\0", "")
                    if member.name.endswith(".html"):
                        text = html.unescape(HTML_TAG.sub("", HTML_BLOCK.sub("\n\n", HTML_CODE.sub("", text))))
                    yield text


def paragraphs_of(package: str) -> list[str]:
    cached = CACHE / f"{package}.txt"
    if not cached.exists():
        end = ENTRY_END if package == "dict-wn" else PARAGRAPH_END
        found = dict.fromkeys(" ".join(part.split()) for text in files(package) for part in end.split(text))
        kept = (text for text in found if len(text) <= CHARACTERS_MAX and len(WORD.findall(text)) >= WORDS_MIN)
        CACHE.mkdir(parents=True, exist_ok=True)
        partial = cached.with_suffix(".partial")
        partial.write_text("\n".join(kept), encoding="utf-8")
        partial.rename(cached)
    return cached.read_text(encoding="utf-8").splitlines()


def paragraphs(rows: int) -> list[str]:
    """This many distinct paragraphs, in a fixed random order."""
    found: dict[str, None] = {}
    for package in PACKAGES:
        found.update(dict.fromkeys(paragraphs_of(package)))
        if len(found) >= rows:
            return random.Random(7).sample(list(found), rows)
    raise SystemExit(f"The packages have only {len(found):,} paragraphs.")


if __name__ == "__main__":
    corpus = paragraphs(int(sys.argv[1]) if len(sys.argv) > 1 else 1_000_000)
    print(f"{len(corpus):,} paragraphs with {sum(map(len, corpus)) / 1e6:,.0f} million characters, in {CACHE}")
