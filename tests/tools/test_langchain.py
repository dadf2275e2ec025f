"""langchain-postgres, its two stores of vectors and its chats: from an empty database to what is found, and back."""

import asyncio
import uuid
from collections.abc import Iterator

import psycopg
import pytest
from harness import servers
from langchain_core.documents import Document
from langchain_core.embeddings import Embeddings
from langchain_core.messages import AIMessage, HumanMessage
from langchain_postgres import Column, PGEngine, PGVector, PGVectorStore, PostgresChatMessageHistory
from langchain_postgres.v2.hybrid_search_config import HybridSearchConfig, reciprocal_rank_fusion
from langchain_postgres.v2.indexes import DistanceStrategy, HNSWIndex, HNSWQueryOptions, IVFFlatIndex

VECTORS = {
    "a cat sleeps": [1.0, 0.0, 0.0],
    "a kitten plays": [0.9, 0.3, 0.0],
    "a dog barks": [0.5, 0.8, 0.0],
    "a train leaves": [0.0, 0.1, 1.0],
    "cats": [1.0, 0.1, 0.0],
}
DOCUMENTS = [
    Document("a cat sleeps", metadata={"kind": "pet", "year": 2020, "place": {"room": "kitchen"}}),
    Document("a kitten plays", metadata={"kind": "pet", "year": 2024}),
    Document("a dog barks", metadata={"kind": "pet", "year": 2022}),
    Document("a train leaves", metadata={"kind": "vehicle", "year": 1999}),
]
# How far "cats" is from the nearest three, as cosines have it.
NEAR = pytest.approx([0.00496, 0.02456, 0.38825], abs=1e-5)
FILTERS = [
    ({"kind": "vehicle"}, ["a train leaves"]),
    ({"kind": {"$ne": "vehicle"}, "year": {"$gte": 2022}}, ["a kitten plays", "a dog barks"]),
    ({"year": {"$in": [1999, 2020]}}, ["a cat sleeps", "a train leaves"]),
    ({"year": {"$nin": [1999, 2020]}}, ["a kitten plays", "a dog barks"]),
    ({"year": {"$between": [2000, 2023]}}, ["a cat sleeps", "a dog barks"]),
    ({"kind": {"$like": "v%"}}, ["a train leaves"]),
    ({"$or": [{"year": {"$lt": 2000}}, {"year": 2024}]}, ["a kitten plays", "a train leaves"]),
    ({"$not": {"kind": "pet"}}, ["a train leaves"]),
]


class Meanings(Embeddings):
    """What a model would say, for the few texts here."""

    def embed_documents(self, texts: list[str]) -> list[list[float]]:
        return [VECTORS[text] for text in texts]

    def embed_query(self, text: str) -> list[float]:
        return VECTORS[text]


@pytest.fixture
def collection(database: servers.Server) -> Iterator[PGVector]:
    store = PGVector(
        Meanings(), connection=database.url("postgresql+psycopg"), collection_name="animals", embedding_length=3
    )
    store.add_documents(DOCUMENTS, ids=["1", "2", "3", "4"])
    yield store
    store.session_maker.remove()
    store._engine.dispose()


@pytest.fixture(params=["asyncpg", "psycopg"])
def engine(database: servers.Server, request: pytest.FixtureRequest) -> Iterator[PGEngine]:
    engine = PGEngine.from_connection_string(database.url(f"postgresql+{request.param}"))
    yield engine
    asyncio.run(engine.close())


def store_of(engine: PGEngine, **options: object) -> PGVectorStore:
    """The documents in a table with a column for each of the metadata that filters name."""
    columns = [Column("kind", "TEXT"), Column("year", "INTEGER")]
    engine.init_vectorstore_table(
        "animals", 3, metadata_columns=columns, hybrid_search_config=options.get("hybrid_search_config")
    )
    store = PGVectorStore.create_sync(engine, Meanings(), "animals", metadata_columns=["kind", "year"], **options)
    store.add_documents(DOCUMENTS)
    return store


def texts(documents: list[Document]) -> list[str]:
    return [document.page_content for document in documents]


def tables(database: servers.Server) -> list[str]:
    with psycopg.connect(database.url()) as connection:
        found = connection.execute("SELECT tablename::text FROM pg_tables WHERE schemaname = 'public' ORDER BY 1")
        return [name for (name,) in found]


def test_a_collection_there_and_back(collection: PGVector, database: servers.Server) -> None:
    found = collection.similarity_search_with_score("cats", k=3)
    assert texts([document for document, _ in found]) == ["a cat sleeps", "a kitten plays", "a dog barks"]
    assert [score for _, score in found] == NEAR
    assert found[0][0].metadata == DOCUMENTS[0].metadata
    assert texts(collection.as_retriever(search_kwargs={"k": 1}).invoke("a train leaves")) == ["a train leaves"]
    assert texts(collection.max_marginal_relevance_search("cats", k=2, lambda_mult=0.1)) == [
        "a cat sleeps",
        "a train leaves",
    ]

    collection.add_documents([Document("a dog barks", metadata={"loud": True})], ids=["2"])
    assert [(found.id, found.metadata) for found in collection.get_by_ids(["2"])] == [("2", {"loud": True})]
    collection.delete(["1"])
    assert texts(collection.similarity_search("cats")) == ["a dog barks", "a dog barks", "a train leaves"]
    collection.delete_collection()
    with psycopg.connect(database.url()) as connection:
        assert connection.execute("SELECT count(*) FROM langchain_pg_embedding").fetchone() == (0,)
    collection.drop_tables()
    assert tables(database) == []


def test_filters_of_a_collection(collection: PGVector) -> None:
    for filter, wanted in FILTERS:
        assert texts(collection.similarity_search("cats", filter=filter)) == wanted, filter


def test_two_collections_in_the_same_tables(collection: PGVector, database: servers.Server) -> None:
    other = PGVector.from_texts(
        ["a train leaves"], Meanings(), collection_name="trains", connection=collection._engine, embedding_length=3
    )
    assert texts(other.similarity_search("cats")) == ["a train leaves"]
    other.delete_collection()
    assert len(collection.similarity_search("cats")) == 4


def test_a_table_there_and_back(engine: PGEngine, database: servers.Server) -> None:
    store = store_of(engine)
    found = store.similarity_search_with_score("cats", k=3)
    assert texts([document for document, _ in found]) == ["a cat sleeps", "a kitten plays", "a dog barks"]
    assert [score for _, score in found] == NEAR
    assert found[0][0].metadata == DOCUMENTS[0].metadata
    assert store.get_by_ids([found[0][0].id]) == [found[0][0]]
    assert texts(store.max_marginal_relevance_search("cats", k=2, lambda_mult=0.1)) == [
        "a cat sleeps",
        "a train leaves",
    ]

    store.add_texts(["a dog barks"], metadatas=[{"kind": "guard"}], ids=[found[0][0].id])
    assert texts(store.similarity_search("cats", filter={"kind": "guard"})) == ["a dog barks"]
    store.delete(ids=[found[0][0].id])
    store.delete(filter={"year": {"$lt": 2000}})
    assert texts(store.similarity_search("cats")) == ["a kitten plays", "a dog barks"]
    engine.drop_table("animals")
    assert tables(database) == []


def test_filters_of_a_table(engine: PGEngine) -> None:
    store = store_of(engine)
    for filter, wanted in FILTERS:
        assert texts(store.similarity_search("cats", filter=filter)) == wanted, filter


@pytest.mark.parametrize("distance", DistanceStrategy)
def test_indexes_of_a_table(engine: PGEngine, distance: DistanceStrategy) -> None:
    store = store_of(engine, distance_strategy=distance, index_query_options=HNSWQueryOptions(ef_search=10))
    store.apply_vector_index(
        HNSWIndex("near", distance_strategy=distance, m=8, partial_indexes="kind = 'pet'"), concurrently=True
    )
    assert store.is_valid_index("near")
    store.reindex("near")
    assert texts(store.similarity_search("cats", k=2, filter={"kind": "pet"})) == ["a cat sleeps", "a kitten plays"]
    store.drop_vector_index("near")
    assert not store.is_valid_index("near")
    store.apply_vector_index(IVFFlatIndex(distance_strategy=distance, lists=1))
    assert store.is_valid_index()
    assert texts(store.similarity_search("cats", k=2)) == ["a cat sleeps", "a kitten plays"]


def test_words_and_vectors_together(engine: PGEngine) -> None:
    words = HybridSearchConfig(
        "content_tsv", fusion_function=reciprocal_rank_fusion, primary_top_k=2, secondary_top_k=2
    )
    store = store_of(engine, hybrid_search_config=words)
    store.apply_hybrid_search_index()
    assert store.is_valid_index("langchain_tsv_index")
    # No vector leads from cats to this train; the word does.
    words.fts_query = "trains"
    assert set(texts(store.similarity_search("cats"))) == {"a cat sleeps", "a kitten plays", "a train leaves"}


def test_a_chat_there_and_back(database: servers.Server) -> None:
    with psycopg.connect(database.url()) as connection:
        PostgresChatMessageHistory.create_tables(connection, "chats")
        mine, other = (
            PostgresChatMessageHistory("chats", str(uuid.uuid4()), sync_connection=connection) for _ in range(2)
        )
        mine.add_messages([HumanMessage("What sleeps?"), AIMessage("A cat.")])
        other.add_messages([HumanMessage("Hello")])
        mine.add_messages([HumanMessage("Thanks")])
        assert [(message.type, message.content) for message in mine.messages] == [
            ("human", "What sleeps?"), ("ai", "A cat."), ("human", "Thanks"),
        ]  # fmt: skip
        mine.clear()
        assert mine.messages == [] and len(other.messages) == 1
        PostgresChatMessageHistory.drop_table(connection, "chats")
    assert tables(database) == []
