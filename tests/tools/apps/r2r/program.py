"""R2R's database provider: its schema, then a user, documents, and searches by vector and by text."""

import asyncio
import os
import uuid

# LiteLLM downloads its list of models when it is imported.
os.environ["LITELLM_LOCAL_MODEL_COST_MAP"] = "True"

from animals import CAT, DOG, KINDS, KITTEN, QUERY, TRAIN, VECTORS
from core.base import AppConfig, DatabaseConfig, DocumentResponse, SearchSettings, Vector, VectorEntry
from core.base.abstractions import IndexArgsHNSW, IndexMethod, VectorTableName
from core.providers import NaClCryptoConfig, NaClCryptoProvider, PostgresDatabaseProvider


async def main() -> None:
    app = AppConfig(project_name="zoo")
    crypto = NaClCryptoProvider(NaClCryptoConfig(app=app))
    database = PostgresDatabaseProvider(DatabaseConfig(app=app, provider="postgres"), 3, crypto)
    # The second start finds the schema of the first.
    await database.initialize()
    await database.close()
    await database.initialize()
    chunks, documents = database.chunks_handler, database.documents_handler

    user = await database.users_handler.create_user("ann@example.com", "a long password")
    collection = await database.collections_handler.create_collection(user.id, "animals")
    assert await database.users_handler.add_user_to_collection(user.id, collection.id)
    for text, vector in VECTORS.items():
        common = {"owner_id": user.id, "collection_ids": [collection.id], "metadata": {"kind": KINDS[text]}}
        document = DocumentResponse(
            id=uuid.uuid4(),
            document_type="txt",
            version="v0",
            size_in_bytes=len(text),
            title=text,
            summary=text,
            summary_embedding=vector,
            **common,
        )
        await documents.upsert_documents_overview(document)
        await chunks.upsert_entries(
            [VectorEntry(id=uuid.uuid4(), document_id=document.id, vector=Vector(data=vector), text=text, **common)]
        )
    await chunks.create_index(
        VectorTableName.CHUNKS, index_method=IndexMethod.hnsw, index_arguments=IndexArgsHNSW(), index_name="nearest"
    )
    assert "nearest" in [index["name"] for index in (await chunks.list_indices(0, 10))["indices"]]

    visible = SearchSettings(filters={"collection_ids": {"$overlap": [str(collection.id)]}}, limit=3)
    vehicles = SearchSettings(filters={"metadata.kind": {"$eq": "vehicle"}})
    assert [chunk.text for chunk in await chunks.semantic_search(QUERY, visible)] == [CAT, KITTEN, DOG]
    assert [chunk.text for chunk in await chunks.semantic_search(QUERY, vehicles)] == [TRAIN]
    assert [chunk.text for chunk in await chunks.full_text_search("barking dogs", visible)] == [DOG]
    assert [chunk.text for chunk in await chunks.hybrid_search("kittens", QUERY, visible)] == [KITTEN, CAT, DOG]
    assert [found.title for found in await documents.semantic_document_search(QUERY, visible)] == [CAT, KITTEN, DOG]
    assert [found.title for found in await documents.full_text_document_search("trains", visible)] == [TRAIN]

    assert len(await chunks.delete({"metadata.kind": {"$eq": "pet"}})) == 3
    assert [chunk.text for chunk in await chunks.semantic_search(QUERY, visible)] == [TRAIN]
    await database.close()


for setting in ["HOST", "PORT", "USER", "PASSWORD"]:
    os.environ[f"R2R_POSTGRES_{setting}"] = os.environ[f"PG{setting}"]
os.environ["R2R_POSTGRES_DBNAME"] = os.environ["PGDATABASE"]
os.environ["R2R_POSTGRES_MAX_CONNECTIONS"] = "12"
asyncio.run(main())
