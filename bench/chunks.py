"""Measures the table with texts and JSON of docs/benchmarks.md at another size, beside pgvector.

    python bench/chunks.py target/release/quiver ../shared/data/wordnet --rows 500000

Rows beyond the size of WordNet blend two of its embeddings. pgvector needs about 4 GB and most of the time for its index.
"""

import argparse
import pathlib

from page.context import Context, Options
from page.sections import chunks


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("wordnet", type=pathlib.Path)
    parser.add_argument("--rows", type=int, default=500_000)
    given = parser.parse_args()
    options = Options(given.binary, None, given.wordnet, 1, [], has_all_filters=False, is_smoke=False)
    print("\n\n".join(chunks.render(chunks.measure(Context(options), given.rows))))


if __name__ == "__main__":
    main()
