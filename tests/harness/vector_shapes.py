"""Synthetic vectors in the shapes that mislead quantized codes or graph builds.

Each function returns rows and queries as float32. The result depends only on the generator and the sizes.
"""

from collections.abc import Callable

import numpy as np

RowsAndQueries = tuple[np.ndarray, np.ndarray]
Shape = Callable[[np.random.Generator, int, int, int], RowsAndQueries]


def split(vectors: np.ndarray, rows: int) -> RowsAndQueries:
    vectors = vectors.astype(np.float32)
    return vectors[:rows], vectors[rows:]


def unit(vectors: np.ndarray) -> np.ndarray:
    return vectors / np.linalg.norm(vectors, axis=-1, keepdims=True)


def like_embeddings(random: np.random.Generator, count: int, dim: int) -> np.ndarray:
    """Unit vectors around topics, which vary mostly in a few directions."""
    directions = min(24, dim)
    topics = random.standard_normal((50, directions))
    latent = topics[random.integers(50, size=count)] + random.standard_normal((count, directions))
    return unit(latent @ random.standard_normal((directions, dim)) + random.standard_normal((count, dim)))


def near_duplicates(random: np.random.Generator, rows: int, queries: int, dim: int) -> RowsAndQueries:
    """Groups of 1,000 vectors, whose members differ by 3 % to 0.5 % of their length."""
    groups = max(2, rows // 1000)
    centres, noise = random.standard_normal((groups, dim)), np.geomspace(0.03, 0.005, groups)
    group = np.arange(rows + queries) % groups
    return split(centres[group] + noise[group, None] * random.standard_normal((rows + queries, dim)), rows)


def dominant_dimensions(random: np.random.Generator, rows: int, queries: int, dim: int) -> RowsAndQueries:
    """Three dimensions are large and nearly constant, as in the hidden states of language models."""
    vectors = like_embeddings(random, rows + queries, dim)
    vectors[:, :3] += [40, -25, 10] * (1 + 0.02 * random.standard_normal((rows + queries, 3)))
    return split(vectors, rows)


def wide_dimension(random: np.random.Generator, rows: int, queries: int, dim: int) -> RowsAndQueries:
    """One dimension holds a year, and the others an embedding."""
    vectors = 0.3 * like_embeddings(random, rows + queries, dim)
    vectors[:, 0] = random.integers(1990, 2025, size=rows + queries)
    return split(vectors, rows)


def positive_lengths(random: np.random.Generator, rows: int, queries: int, dim: int) -> RowsAndQueries:
    """Positive vectors with a long tail of lengths, like counts. A few of them have the best product with any query."""
    count = rows + queries
    return split(random.random((count, dim)) / random.random((count, 1)) ** 0.7, rows)


def factors(random: np.random.Generator, rows: int, queries: int, dim: int) -> RowsAndQueries:
    """Embeddings with log-normal lengths, like the items of a recommender."""
    count = rows + queries
    return split(like_embeddings(random, count, dim) * random.lognormal(0, 0.5, (count, 1)), rows)


def central_copies(random: np.random.Generator, rows: int, queries: int, dim: int) -> RowsAndQueries:
    """A fifth of the rows are noisy copies of the mean vector, like boilerplate. The queries are unrelated to all rows."""
    common = unit(random.standard_normal(dim))
    vectors = unit(like_embeddings(random, rows, dim) + 0.5 * common)
    vectors[::5] = unit(common + 0.2 * unit(random.standard_normal(vectors[::5].shape)))
    asked = unit(like_embeddings(random, queries, dim) + 0.3 * common)
    return split(np.concatenate([vectors, asked]), rows)


def uniform(random: np.random.Generator, rows: int, queries: int, dim: int) -> RowsAndQueries:
    """Independent components, so that all rows are about equally far apart."""
    return split(random.random((rows + queries, dim)), rows)
