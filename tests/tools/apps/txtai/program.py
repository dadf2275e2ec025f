"""txtai with its content, vectors and keyword index in the database."""

import os

import numpy as np
from animals import CAT, DOG, KINDS, KITTEN, QUERY, TRAIN, VECTORS
from txtai import Embeddings

URL = os.environ["DATABASE_URL"].replace("postgresql:", "postgresql+psycopg2:")


def embed(texts: list[str]) -> np.ndarray:
    return np.array([VECTORS.get(text, QUERY) for text in texts], dtype=np.float32)


def search(query: str, **options: float) -> list[str]:
    return [hit["text"] for hit in embeddings.search(query, **options)]


with Embeddings(
    method="external",
    transform=embed,
    content=URL,
    backend="pgvector",
    pgvector={"url": URL},
    scoring={"method": "pgtext", "url": URL},
) as embeddings:
    embeddings.index([{"id": text, "text": text, "kind": kind} for text, kind in KINDS.items()])
    assert embeddings.count() == 4
    assert search("pets") == [CAT, KITTEN, DOG]
    assert search("trains", weights=0.001, limit=1) == [TRAIN]
    assert search("select text from txtai where similar('pets') and text like '%dog%'") == [DOG]

    embeddings.upsert([{"id": CAT, "text": "a cat wakes", "kind": "pet"}])
    assert search("pets", limit=1) == ["a cat wakes"]
    assert sorted(embeddings.delete(list(KINDS))) == sorted(KINDS)
    assert embeddings.count() == 0
