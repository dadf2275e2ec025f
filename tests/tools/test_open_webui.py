"""Open WebUI's pgvector store: its start on an empty and on a filled database, and its vector and hybrid searches."""

import importlib
from pathlib import Path

import pytest
from animals import CAT, DOG, KINDS, KITTEN, QUERY, TRAIN, VECTORS
from harness import servers


def test_words_and_vectors(database: servers.Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    # The import reads these settings.
    settings = {
        "FROM_INIT_PY": "true",
        "OFFLINE_MODE": "true",
        "ENABLE_VERSION_UPDATE_CHECK": "false",
        "ENABLE_OTEL": "false",
        "ANONYMIZED_TELEMETRY": "false",
        "ENABLE_DB_MIGRATIONS": "false",
        "DATA_DIR": str(tmp_path),
        "STATIC_DIR": str(tmp_path / "static"),
        "WEBUI_SECRET_KEY": "unused",
        "VECTOR_DB": "pgvector",
        "PGVECTOR_DB_URL": database.url("postgresql+psycopg2"),
        "PGVECTOR_INITIALIZE_MAX_VECTOR_LENGTH": "3",
        "PGVECTOR_INDEX_METHOD": "hnsw",
    }
    for name, value in settings.items():
        monkeypatch.setenv(name, value)
    client = importlib.import_module("open_webui.retrieval.vector.dbs.pgvector").PgvectorClient
    client().insert(
        "zoo",
        [{"id": text, "text": text, "vector": VECTORS[text], "metadata": {"kind": KINDS[text]}} for text in VECTORS],
    )
    store = client()
    assert store.search("zoo", [QUERY, VECTORS[TRAIN]], limit=1).documents == [[CAT], [TRAIN]]
    assert store.search("zoo", [QUERY], filter={"kind": "pet"}).documents == [[CAT, KITTEN, DOG]]
    assert store.hybrid_search("zoo", "train", [QUERY], limit=2, hybrid_bm25_weight=0.7).documents == [[TRAIN, CAT]]
    store.delete("zoo", filter={"kind": "pet"})
    assert store.get("zoo").documents == [[TRAIN]]
    store.delete_collection("zoo")
    assert not store.has_collection("zoo")
