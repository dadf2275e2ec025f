"""LightRAG with all four of its stores in the database. Fixed answers stand in for the language and embedding models."""

import asyncio
import logging.handlers
import os
import re

import numpy as np
from animals import CAT, QUERY, TRAIN, VECTORS
from lightrag import LightRAG, QueryParam
from lightrag.utils import EmbeddingFunc, Tokenizer, logger

FACTS = {CAT: ("Cat", "Basket"), TRAIN: ("Train", "Station")}


class Characters:
    """A tokenizer that needs no download."""

    def encode(self, text: str) -> list[int]:
        return [ord(character) for character in text]

    def decode(self, tokens: list[int]) -> str:
        return "".join(map(chr, tokens))


async def embed(texts: list[str], **_: object) -> np.ndarray:
    return np.array([next((VECTORS[known] for known in FACTS if known in text), QUERY) for text in texts])


async def extract(prompt: str, **_: object) -> str:
    rows = []
    for text, names in FACTS.items():
        if text in prompt:
            rows += [("entity", name, "thing", text) for name in names]
            rows.append(("relation", *names, "place", text))
    return "\n".join([*map("<|#|>".join, rows), "<|COMPLETE|>"])


async def main() -> None:
    rag = LightRAG(
        kv_storage="PGKVStorage",
        vector_storage="PGVectorStorage",
        graph_storage="PGTableGraphStorage",
        doc_status_storage="PGDocStatusStorage",
        llm_model_func=extract,
        embedding_func=EmbeddingFunc(embedding_dim=3, func=embed, model_name="fixed"),
        tokenizer=Tokenizer("characters", Characters()),
    )
    await rag.initialize_storages()
    await rag.ainsert([CAT, TRAIN], ids=["cat", "train"], file_paths=["cat.txt", "train.txt"])
    assert (await rag.get_processing_status())["processed"] == 2
    assert await rag.get_graph_labels() == ["Basket", "Cat", "Station", "Train"]
    graph = await rag.get_knowledge_graph("Cat")
    assert (len(graph.nodes), len(graph.edges)) == (2, 1)
    for mode in ["naive", "local", "global", "mix"]:
        options = QueryParam(mode=mode, ll_keywords=["pets"], hl_keywords=["rest"], enable_rerank=False)
        found = await rag.aquery_data("Who sleeps?", options)
        assert [chunk["content"] for chunk in found["data"]["chunks"]] == [CAT], found

    for document in ["cat", "train"]:
        assert (await rag.adelete_by_doc_id(document)).status == "success"
    assert await rag.get_graph_labels() == []
    await rag.finalize_storages()


for setting in ["HOST", "PORT", "USER", "PASSWORD", "DATABASE"]:
    os.environ[f"POSTGRES_{setting}"] = os.environ[f"PG{setting}"]
# LightRAG logs a failed migration and carries on.
errors = logging.handlers.BufferingHandler(capacity=10_000)
errors.setLevel(logging.ERROR)
# It looks for its tables by reading them.
errors.addFilter(lambda record: not re.search(r'error:relation "lightrag_\w+" does not exist', record.getMessage()))
logger.addHandler(errors)
asyncio.run(main())
assert not errors.buffer, errors.buffer
