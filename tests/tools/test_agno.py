"""agno's PgVector: its vector, keyword and hybrid searches."""

import os

from animals import CAT, DOG, KINDS, KITTEN, QUERY, TRAIN, VECTORS
from harness import servers

os.environ["AGNO_TELEMETRY"] = "false"
from agno.knowledge.document import Document
from agno.knowledge.embedder import Embedder
from agno.vectordb.pgvector import PgVector


class Meanings(Embedder):
    def get_embedding(self, text: str) -> list[float]:
        return VECTORS.get(text, QUERY)

    def get_embedding_and_usage(self, text: str) -> tuple[list[float], None]:
        return self.get_embedding(text), None


def texts(documents: list[Document]) -> list[str]:
    return [document.content for document in documents]


def test_words_and_vectors(database: servers.Server) -> None:
    store = PgVector(
        "animals", db_url=database.url("postgresql+psycopg"), embedder=Meanings(dimensions=3), vector_score_weight=0.2
    )
    store.create()
    store.insert("hash", [Document(text, name=text, meta_data={"kind": KINDS[text]}) for text in VECTORS])
    assert texts(store.vector_search("cats", filters={"kind": "pet"})) == [CAT, KITTEN, DOG]
    assert texts(store.keyword_search("leaving trains", limit=1)) == [TRAIN]
    assert texts(store.hybrid_search("dogs", limit=1)) == [DOG]
    store.drop()
    assert not store.exists()
    store.db_engine.dispose()
