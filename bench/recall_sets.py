"""The data sets of the recall suite. Each is computed once, and kept in the user's cache directory."""

import functools
import os
import pathlib
import re
from collections.abc import Callable

import model_vectors
import numpy as np
from datasets import WordNet
from harness import vector_shapes
from harness.vector_shapes import RowsAndQueries, split, unit

ROWS, QUERIES, SEED = 10_000, 300, 1
SHARED = pathlib.Path(os.environ.get("QUIVER_SHARED", pathlib.Path(__file__).resolve().parents[2] / "shared"))
CACHE = pathlib.Path(os.environ.get("XDG_CACHE_HOME", pathlib.Path.home() / ".cache")) / "quiver" / "recall"

Maker = Callable[[np.random.Generator], RowsAndQueries]


@functools.cache
def wordnet() -> WordNet:
    return WordNet(SHARED / "data" / "wordnet").sample(ROWS, QUERIES)


@functools.cache
def questions() -> np.ndarray:
    """The questions of the Cranfield collection, which are about aeronautics and resemble no dictionary entry."""
    text = (SHARED / "data" / "cranfield" / "cran.qry.xml").read_text()
    return model_vectors.sentences(re.findall("<title>(.*?)</title>", text, re.DOTALL))


def form_letters(random: np.random.Generator) -> RowsAndQueries:
    """WordNet with 1,000 letters that differ in a number and a date. The queries are further such letters."""
    letter = "Dear customer, your order {} has been shipped and will arrive on May {}. Thank you for shopping with us."
    texts = [letter.format(random.integers(10**5, 10**6), random.integers(1, 32)) for _ in range(1000 + QUERIES)]
    letters, queries = split(model_vectors.sentences(texts), 1000)
    return random.permutation(np.concatenate([wordnet().base[1000:], letters])), queries


def boilerplate(random: np.random.Generator) -> RowsAndQueries:
    """WordNet in which every fifth row is a noisy copy of the mean vector. The queries are unrelated to the rows."""
    rows = wordnet().base.copy()
    rows[::5] = unit(unit(rows.mean(axis=0)) + 0.2 * unit(random.standard_normal(rows[::5].shape)))
    return rows, np.concatenate([questions(), unit(random.standard_normal((75, rows.shape[1]))).astype(np.float32)])


def tokens(model: str, tensor: str) -> Maker:
    return lambda random: split(random.permutation(model_vectors.tokens(model, tensor))[: ROWS + QUERIES], ROWS)


def synthetic(shape: vector_shapes.Shape, dim: int) -> Maker:
    return lambda random: shape(random, ROWS, QUERIES, dim)


# Each set with its metrics. The three metrics order unit vectors alike, so such a set needs only one of them.
SETS: dict[str, tuple[Maker, list[str]]] = {
    "wordnet": (lambda _: (wordnet().base, wordnet().queries), ["cosine", "l2", "ip"]),
    "wordnet-questions": (lambda _: (wordnet().base, questions()), ["cosine"]),
    "form-letters": (form_letters, ["cosine", "ip"]),
    "boilerplate": (boilerplate, ["cosine", "l2"]),
    "gpt2-tokens": (tokens("distilbert/distilgpt2", "transformer.wte.weight"), ["cosine", "l2", "ip"]),
    "t5-tokens": (tokens("google-t5/t5-small", "shared.weight"), ["cosine", "l2", "ip"]),
    "photographs": (lambda it: split(model_vectors.photographs(it, ROWS + QUERIES), ROWS), ["cosine", "l2", "ip"]),
    "near-duplicates": (synthetic(vector_shapes.near_duplicates, 64), ["cosine", "l2"]),
    "dominant-dimensions": (synthetic(vector_shapes.dominant_dimensions, 256), ["cosine", "l2", "ip"]),
    "wide-dimension": (synthetic(vector_shapes.wide_dimension, 64), ["l2"]),
    "positive-lengths": (synthetic(vector_shapes.positive_lengths, 32), ["cosine", "l2", "ip"]),
    "factors": (synthetic(vector_shapes.factors, 64), ["l2", "ip"]),
    "central-copies": (synthetic(vector_shapes.central_copies, 128), ["cosine"]),
    "uniform": (synthetic(vector_shapes.uniform, 64), ["cosine", "l2", "ip"]),
}


def load(name: str) -> RowsAndQueries:
    path = CACHE / f"{name}-{ROWS}-{SEED}.npz"
    if not path.exists():
        rows, queries = SETS[name][0](np.random.default_rng(SEED))
        CACHE.mkdir(parents=True, exist_ok=True)
        np.savez(path, rows=rows, queries=queries)
    with np.load(path) as stored:
        return stored["rows"], stored["queries"]
