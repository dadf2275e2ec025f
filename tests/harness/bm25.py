"""Random texts, and a comparison of BM25 searches with the package bm25s."""

import itertools
import random
from collections.abc import Iterable

import bm25s
import psycopg
import pytest

# The configuration `simple` leaves such words as they are, so the reference can split texts at spaces.
WORDS = ["".join(letters) for letters in itertools.product("bcdfg", "aeiou", "klmnp", "aeiou")]
QUERIES = [WORDS[0], WORDS[300], f"{WORDS[1]} {WORDS[40]} {WORDS[40]} absent", " ".join(WORDS[::23])]


def text(seed: int) -> str | None:
    """Words whose frequencies fall steeply, as in a natural language. Some texts are empty or NULL."""
    source = random.Random(seed)
    words = (WORDS[int(len(WORDS) ** source.random()) - 1] for _ in range(source.randrange(30)))
    return None if seed % 41 == 0 else " ".join(words)


def load(connection: psycopg.Connection, ids: Iterable[int], table: str = "docs") -> None:
    with connection.cursor().copy(f"COPY {table} (id, body) FROM STDIN") as copy:
        for id in ids:
            copy.write_row((id, text(id)))


def search(query: str, condition: str = "true", k: int = 10, key: str = "body", index: str = "") -> str:
    words = f"to_bm25query('{query}', '{index}')" if index else f"'{query}'"
    return f"SELECT id, {key} <@> {words} AS score FROM docs WHERE {condition} ORDER BY score LIMIT {k}"


def check(
    connection: psycopg.Connection, k1: float = 1.2, b: float = 0.75, key: str = "body", indexed: str = "true"
) -> list[list[float]]:
    """Compares searches of the table `docs` with bm25s over the rows that the connection sees, and returns the scores."""
    rows = connection.execute(f"SELECT id, {key} FROM docs WHERE {key} IS NOT NULL AND {indexed}").fetchall()
    texts = [value if isinstance(value, str) else " ".join(filter(None, value)) for _, value in rows]
    reference = bm25s.BM25(method="lucene", k1=k1, b=b, dtype="float64")
    reference.index([text.split() for text in texts], show_progress=False)
    # A partial index has to be named.
    index = "" if indexed == "true" else f"docs_{key}_idx"
    results = []
    for query in QUERIES:
        # Lucene's formula leaves out the constant factor k1 + 1.
        expected = {id: -(k1 + 1) * score for (id, _), score in zip(rows, reference.get_scores(query.split()))}
        for step, k in [(1, 10), (3, 100), (97, 5)]:
            condition = indexed if step == 1 else f"{indexed} AND id % {step} = 0"
            found = connection.execute(search(query, condition, k, key, index)).fetchall()
            best = sorted(score for id, score in expected.items() if id % step == 0)[:k]
            scores = [score for _, score in found if score is not None]
            assert scores == pytest.approx(best, rel=1e-6), (query, condition)
            assert scores == pytest.approx([expected[id] for id, _ in found[: len(scores)]], rel=1e-6)
            assert len({id for id, _ in found if id % step == 0}) == len(found)
            results.append(scores)
    return results
