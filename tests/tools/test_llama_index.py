"""LlamaIndex's PGVectorStore: from an empty database to nodes found by meaning, words and metadata, and back."""

import asyncio
from collections.abc import Callable

import psycopg
import pytest
from harness import servers
from llama_index.core import StorageContext, VectorStoreIndex
from llama_index.core.embeddings import BaseEmbedding
from llama_index.core.schema import NodeRelationship, RelatedNodeInfo, TextNode
from llama_index.core.vector_stores import types as stores
from llama_index.core.vector_stores.types import FilterOperator, MetadataFilter, MetadataFilters
from llama_index.vector_stores.postgres import PGVectorStore
from sqlalchemy.pool import NullPool

VECTORS = {
    "a cat sleeps": [1.0, 0.0, 0.0],
    "a kitten plays": [0.9, 0.3, 0.0],
    "a dog barks": [0.5, 0.8, 0.0],
    "a train leaves": [0.0, 0.1, 1.0],
    "cats": [1.0, 0.1, 0.0],
}
METADATA = {
    "a cat sleeps": {"kind": "pet", "year": 2020, "tags": ["fur", "claws"]},
    "a kitten plays": {"kind": "pet", "year": 2024, "tags": ["fur", "small"]},
    "a dog barks": {"kind": "pet", "year": 2022, "tags": ["loud"], "name": "Rex"},
    "a train leaves": {"kind": "vehicle", "year": 1999, "tags": ["loud", "iron"]},
}
FILTERS = [
    (("kind", FilterOperator.EQ, "vehicle"), ["a train leaves"]),
    (("kind", FilterOperator.NE, "pet"), ["a train leaves"]),
    (("year", FilterOperator.GTE, 2022), ["a kitten plays", "a dog barks"]),
    (("year", FilterOperator.IN, [1999, 2020]), ["a cat sleeps", "a train leaves"]),
    (("kind", FilterOperator.NIN, ["pet"]), ["a train leaves"]),
    (("tags", FilterOperator.CONTAINS, "fur"), ["a cat sleeps", "a kitten plays"]),
    (("tags", FilterOperator.ANY, ["small", "iron"]), ["a kitten plays", "a train leaves"]),
    (("tags", FilterOperator.ALL, ["loud", "iron"]), ["a train leaves"]),
    (("kind", FilterOperator.TEXT_MATCH_INSENSITIVE, "HIC"), ["a train leaves"]),
    (("name", FilterOperator.IS_EMPTY, None), ["a cat sleeps", "a kitten plays", "a train leaves"]),
]
Opener = Callable[..., PGVectorStore]


class Meanings(BaseEmbedding):
    """What a model would say, for the few texts here."""

    def _get_text_embedding(self, text: str) -> list[float]:
        # Metadata stands before the text.
        return VECTORS[text.splitlines()[-1]]

    def _get_query_embedding(self, query: str) -> list[float]:
        return VECTORS[query]

    async def _aget_query_embedding(self, query: str) -> list[float]:
        return VECTORS[query]


@pytest.fixture
def open_store(database: servers.Server) -> Opener:
    def open(**options: object) -> PGVectorStore:
        return PGVectorStore(
            connection_string=database.url("postgresql+psycopg2"),
            async_connection_string=database.url("postgresql+asyncpg"),
            table_name="animals",
            embed_dim=3,
            # It would go on without its tables otherwise.
            initialization_fail_on_error=True,
            # Each event loop then has connections of its own.
            create_engine_kwargs={"poolclass": NullPool},
            **options,
        )

    return open


def index_of(store: PGVectorStore) -> VectorStoreIndex:
    """Each text is a document of its own, whose name is the text's last word."""
    nodes = [
        TextNode(
            text=text,
            metadata=metadata,
            relationships={NodeRelationship.SOURCE: RelatedNodeInfo(node_id=text.split()[-1])},
        )
        for text, metadata in METADATA.items()
    ]
    return VectorStoreIndex(
        nodes, storage_context=StorageContext.from_defaults(vector_store=store), embed_model=Meanings()
    )


def found(index: VectorStoreIndex, **options: object) -> list[str]:
    return [node.text for node in index.as_retriever(**{"similarity_top_k": 4} | options).retrieve("cats")]


def test_an_index_there_and_back(open_store: Opener) -> None:
    index_of(open_store())
    store = open_store()
    index = VectorStoreIndex.from_vector_store(store, embed_model=Meanings())
    nodes = index.as_retriever(similarity_top_k=3).retrieve("cats")
    assert [node.text for node in nodes] == ["a cat sleeps", "a kitten plays", "a dog barks"]
    assert [node.score for node in nodes] == pytest.approx([0.99504, 0.97544, 0.61175], abs=1e-5)
    assert nodes[2].metadata == METADATA["a dog barks"]
    unlike = {"vector_store_query_mode": "mmr", "vector_store_kwargs": {"mmr_threshold": 0.1}}
    assert found(index, similarity_top_k=2, **unlike) == ["a cat sleeps", "a train leaves"]
    index.delete_ref_doc("sleeps")
    store.delete_nodes(filters=MetadataFilters(filters=[MetadataFilter(key="kind", value="vehicle")]))
    assert found(index) == ["a kitten plays", "a dog barks"]
    assert [node.text for node in store.get_nodes([nodes[1].node_id])] == ["a kitten plays"]
    store.clear()
    assert found(index) == []


@pytest.mark.parametrize("binary", [True, False])
def test_filters(open_store: Opener, binary: bool) -> None:
    keys = {("year", "int"), ("kind", "text"), ("tags", "text[]")}
    index = index_of(open_store(use_jsonb=binary, indexed_metadata_keys=keys))
    for (key, operator, value), wanted in FILTERS:
        filters = MetadataFilters(filters=[MetadataFilter(key=key, operator=operator, value=value)])
        assert found(index, filters=filters) == wanted, operator
    either = [
        MetadataFilter(key="year", operator=FilterOperator.LT, value=2000),
        MetadataFilter(key="name", value="Rex"),
    ]
    filters = MetadataFilters(filters=either, condition=stores.FilterCondition.OR)
    assert found(index, filters=filters) == ["a dog barks", "a train leaves"]


@pytest.mark.parametrize("half", [False, True])
def test_an_hnsw_index(open_store: Opener, database: servers.Server, half: bool) -> None:
    operators = "halfvec_cosine_ops" if half else "vector_cosine_ops"
    hnsw = {"hnsw_m": 8, "hnsw_ef_construction": 32, "hnsw_ef_search": 20, "hnsw_dist_method": operators}
    index = index_of(open_store(use_halfvec=half, hnsw_kwargs=hnsw, schema_name="zoo"))
    assert found(index, similarity_top_k=2) == ["a cat sleeps", "a kitten plays"]
    with psycopg.connect(database.url()) as connection:
        query = "SELECT indexdef FROM pg_indexes WHERE schemaname = 'zoo' AND indexname LIKE '%embedding%'"
        (definition,) = connection.execute(query).fetchone()
    assert definition.endswith(f" USING hnsw (embedding {operators}) WITH (m='8', ef_construction='32')")


def test_words_and_vectors_together(open_store: Opener) -> None:
    store = open_store(hybrid_search=True, text_search_config="english")
    index_of(store)
    query = stores.VectorStoreQuery(
        VECTORS["cats"], similarity_top_k=2, query_str="leaving trains", mode=stores.VectorStoreQueryMode.HYBRID
    )
    assert [node.text for node in store.query(query).nodes] == ["a cat sleeps", "a kitten plays", "a train leaves"]
    query.mode = stores.VectorStoreQueryMode.SPARSE
    assert [node.text for node in store.query(query).nodes] == ["a train leaves"]


def test_asynchronously(open_store: Opener) -> None:
    async def work() -> None:
        store = open_store(hybrid_search=True)
        nodes = [TextNode(text=text, embedding=VECTORS[text], metadata=METADATA[text]) for text in METADATA]
        await store.async_add(nodes)
        query = stores.VectorStoreQuery(
            VECTORS["cats"], similarity_top_k=1, query_str="dogs", mode=stores.VectorStoreQueryMode.HYBRID
        )
        assert [node.text for node in (await store.aquery(query)).nodes] == ["a cat sleeps", "a dog barks"]
        await store.adelete_nodes([node.node_id for node in nodes[1:]])
        ids = [node.node_id for node in nodes]
        assert [node.text for node in await store.aget_nodes(ids)] == ["a cat sleeps"]
        await store.aclear()
        assert await store.aget_nodes(ids) == []

    asyncio.run(work())
