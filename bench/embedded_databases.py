"""Vector databases that run inside the Python process, as peers for the benchmark page.

Each function loads rows into a directory, builds an HNSW index with an `m` of 16 and an `ef_construction` of 64, and indexes the
column of the filters. It returns a function that makes one search. Every database keeps one-byte codes if it offers them.
"""

import importlib
import sys
from collections.abc import Callable, Iterator

import numpy as np
import pyarrow as pa

K, M, EF_CONSTRUCTION = 10, 16, 64
COLUMN = "pos"
BATCH_ROWS = 1_000

# Takes the query, ef, and the value that the column must have, if any. Returns the ids.
Search = Callable[[np.ndarray, int, str | None], list[int]]


def batches(rows: int) -> Iterator[range]:
    return (range(first, min(first + BATCH_ROWS, rows)) for first in range(0, rows, BATCH_ROWS))


def qdrant_edge(folder: str, vectors: np.ndarray, values: list[str]) -> Search:
    edge = importlib.import_module("qdrant_edge")
    config = edge.EdgeConfig(
        vectors=edge.EdgeVectorParams(vectors.shape[1], edge.Distance.Euclid),
        hnsw_config=edge.HnswIndexConfig(M, EF_CONSTRUCTION, full_scan_threshold=10_000),
        quantization_config=edge.ScalarQuantizationConfig(edge.ScalarType.Int8, always_ram=True),
        optimizers=edge.EdgeOptimizersConfig(default_segment_number=1, indexing_threshold=1),
    )
    shard = edge.EdgeShard.create(folder, config)
    shard.update(edge.UpdateOperation.create_field_index(COLUMN, edge.PayloadSchemaType.Keyword))
    for ids in batches(len(vectors)):
        points = [edge.Point(at, vectors[at].tolist(), {COLUMN: values[at]}) for at in ids]
        shard.update(edge.UpdateOperation.upsert_points(points))
    shard.optimize()

    def search(query: np.ndarray, ef: int, value: str | None) -> list[int]:
        only = edge.Filter(must=[edge.FieldCondition(COLUMN, match=edge.MatchValue(value))]) if value else None
        params = edge.SearchParams(hnsw_ef=ef, quantization=edge.QuantizationSearchParams(rescore=True, oversampling=2))
        request = edge.SearchRequest(edge.Query.Nearest(query.tolist()), K, filter=only, params=params)
        return [point.id for point in shard.search(request)]

    return search


def zvec(folder: str, vectors: np.ndarray, values: list[str]) -> Search:
    library = importlib.import_module("zvec")
    graph = library.HnswIndexParam(library.MetricType.L2, M, EF_CONSTRUCTION, library.QuantizeType.INT8)
    schema = library.CollectionSchema(
        name="words",
        fields=[library.FieldSchema(COLUMN, library.DataType.STRING, index_param=library.InvertIndexParam())],
        vectors=[library.VectorSchema("v", library.DataType.VECTOR_FP32, vectors.shape[1], index_param=graph)],
    )
    collection = library.create_and_open(f"{folder}/words", schema)
    for ids in batches(len(vectors)):
        docs = [library.Doc(str(at), vectors={"v": vectors[at].tolist()}, fields={COLUMN: values[at]}) for at in ids]
        collection.insert(docs)
    collection.optimize()

    def search(query: np.ndarray, ef: int, value: str | None) -> list[int]:
        request = library.Query("v", vector=query, param=library.HnswQueryParam(ef=ef))
        only = f"{COLUMN} = '{value}'" if value else None
        return [int(doc.id) for doc in collection.query(request, topk=K, filter=only, output_fields=[])]

    return search


def chroma(folder: str, vectors: np.ndarray, values: list[str]) -> Search:
    library = importlib.import_module("chromadb")
    client = library.PersistentClient(folder, library.Settings(anonymized_telemetry=False))
    graph = {"space": "l2", "max_neighbors": M, "ef_construction": EF_CONSTRUCTION, "ef_search": K}
    collection = client.create_collection("words", configuration={"hnsw": graph}, embedding_function=None)
    for ids in batches(len(vectors)):
        collection.add([str(at) for at in ids], vectors[ids], [{COLUMN: values[at]} for at in ids])

    def search(query: np.ndarray, ef: int, value: str | None) -> list[int]:
        # A loaded index keeps its `ef_search`, but a search for more rows than that widens it.
        found = collection.query([query], n_results=ef, where={COLUMN: value} if value else None, include=[])
        return [int(it) for it in found["ids"][0][:K]]

    return search


def lancedb(folder: str, vectors: np.ndarray, values: list[str]) -> Search:
    # LanceDB would take our module of this name for that of Hugging Face.
    sys.modules.pop("datasets", None)
    library = importlib.import_module("lancedb")
    embeddings = pa.FixedSizeListArray.from_arrays(vectors.ravel(), vectors.shape[1])
    rows = pa.table({"id": range(len(vectors)), COLUMN: values, "vector": embeddings})
    table = library.connect(folder).create_table("words", rows)
    graph = library.index.HnswSq(distance_type="l2", num_partitions=1, m=M, ef_construction=EF_CONSTRUCTION)
    table.create_index("vector", config=graph)
    table.create_index(COLUMN, config=library.index.Bitmap())

    def search(query: np.ndarray, ef: int, value: str | None) -> list[int]:
        request = table.search(query).ef(max(ef, 2 * K)).refine_factor(2).select(["id", "_distance"]).limit(K)
        request = request.where(f"{COLUMN} = '{value}'", prefilter=True) if value else request
        return list(request.to_arrow()["id"].to_pylist())

    return search


# Each has the name of its package on PyPI.
DATABASES = {
    "Qdrant Edge": ("qdrant-edge-py", qdrant_edge),
    "zvec": ("zvec", zvec),
    "Chroma": ("chromadb", chroma),
    "LanceDB": ("lancedb", lancedb),
}
