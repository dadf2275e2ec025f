"""Haystack's PgvectorDocumentStore: documents found by meaning, words and metadata."""

import os

import pytest
from animals import CAT, DOG, KINDS, KITTEN, QUERY, TRAIN, VECTORS
from harness import servers

os.environ["HAYSTACK_TELEMETRY_ENABLED"] = "False"
from haystack import Document
from haystack.utils import Secret
from haystack_integrations.components.retrievers.pgvector import (
    PgvectorEmbeddingRetriever,
    PgvectorKeywordRetriever,
)
from haystack_integrations.document_stores.pgvector import PgvectorDocumentStore


def texts(result: dict) -> list[str]:
    return [document.content for document in result["documents"]]


@pytest.mark.parametrize("strategy", ["exact_nearest_neighbor", "hnsw"])
def test_words_and_vectors(database: servers.Server, strategy: str) -> None:
    store = PgvectorDocumentStore(
        connection_string=Secret.from_token(database.url()), embedding_dimension=3, search_strategy=strategy
    )
    store.write_documents(
        [Document(id=text, content=text, embedding=VECTORS[text], meta={"kind": KINDS[text]}) for text in VECTORS]
    )
    by_meaning, by_words = (
        PgvectorEmbeddingRetriever(document_store=store),
        PgvectorKeywordRetriever(document_store=store),
    )
    pets = {"field": "meta.kind", "operator": "==", "value": "pet"}
    assert texts(by_meaning.run(QUERY, filters=pets)) == [CAT, KITTEN, DOG]
    assert texts(by_words.run("leaving trains")) == [TRAIN]
    assert by_words.run("dogs", filters=pets)["documents"][0].score == pytest.approx(0.1)
    store.delete_documents([DOG])
    assert texts(by_words.run("dogs")) == []
