"""mem0's pgvector store: memories found by meaning, words and metadata."""

import os
import tempfile
import uuid

from animals import CAT, DOG, KINDS, KITTEN, QUERY, TRAIN, VECTORS
from harness import servers

# The import writes a configuration file.
HOME = tempfile.TemporaryDirectory()
os.environ.update(MEM0_TELEMETRY="False", MEM0_DIR=HOME.name)
from mem0.vector_stores.pgvector import PGVector


def texts(memories: list) -> list[str]:
    return [memory.payload["data"] for memory in memories]


def test_words_and_vectors(database: servers.Server) -> None:
    store = PGVector(
        database.database,
        "memories",
        3,
        database.user,
        database.password,
        database.host,
        database.port,
        diskann=False,
        hnsw=True,
    )
    ids = {text: str(uuid.uuid4()) for text in VECTORS}
    payloads = [{"data": text, "text_lemmatized": text, "user_id": KINDS[text]} for text in VECTORS]
    store.insert(list(VECTORS.values()), payloads, list(ids.values()))
    assert texts(store.search("cats", QUERY, filters={"user_id": "pet"})) == [CAT, KITTEN, DOG]
    assert texts(store.keyword_search("train")) == [TRAIN]
    assert texts(store.keyword_search("train", filters={"user_id": "pet"})) == []
    store.update(ids[DOG], payload={"data": DOG, "text_lemmatized": "train a dog"})
    store.delete(ids[TRAIN])
    assert texts(store.keyword_search("train")) == [DOG]
    store.delete_col()
    assert "memories" not in store.list_cols()
    store.connection_pool.close()
