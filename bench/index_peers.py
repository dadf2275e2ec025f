"""ScaNN, SVS and VSAG as peers for `index_only.py`. Their packages exist only for Linux on x86-64.

Each function builds an index with two threads, and returns a function that searches it with one, together with its size if the
library reports one. The graphs have the degree and the candidates of an HNSW graph with M 16 and ef_construction 64.
"""

import json
import math
from collections.abc import Callable

import numpy as np

K, DEGREE, CANDIDATES, BUILD_THREADS = 10, 32, 64, 2

Built = tuple[Callable[[np.ndarray, int], np.ndarray], int | None]


def scann(base: np.ndarray) -> Built:
    """A tree with 4-bit product codes and exact reranking. `ef` sets the number of leaves to search."""
    import scann as library

    # Anisotropic quantization and spilling need the inner product, which orders unit vectors as L2 does.
    unit = bool(np.allclose(np.linalg.norm(base[:1000], axis=1), 1, atol=0.01))
    leaves = 2 * math.isqrt(len(base))
    builder = library.scann_ops_pybind.builder(base, K, "dot_product" if unit else "squared_l2")
    builder.set_n_training_threads(BUILD_THREADS)
    builder.tree(leaves, 1, spherical=unit, quantize_centroids=True, soar_lambda=1.5 if unit else None)
    index = builder.score_ah(2, anisotropic_quantization_threshold=0.2 if unit else math.nan).reorder(K).build()

    def search(queries: np.ndarray, ef: int) -> np.ndarray:
        # A batched search shares the scan of a leaf between queries, which a server with single queries cannot do.
        return np.array([index.search(query, K, 30 + ef // 4, min(ef // 2, leaves))[0] for query in queries])

    return search, None


def svs(base: np.ndarray) -> Built:
    """A Vamana graph over 16-bit floats. The LVQ and LeanVec codes of SVS are made for Intel's CPUs, and are not used."""
    import svs as library

    parameters = library.VamanaBuildParameters(graph_max_degree=DEGREE, window_size=CANDIDATES)
    index = library.Vamana.build(parameters, base.astype(np.float16), library.L2, num_threads=BUILD_THREADS)
    index.num_threads = 1

    def search(queries: np.ndarray, ef: int) -> np.ndarray:
        index.search_window_size = ef
        return index.search(queries, K)[0]

    return search, None


def vsag(base: np.ndarray) -> Built:
    """An HGraph over one-byte codes, with exact reranking."""
    import pyvsag

    rows, dim = base.shape
    graph = {"max_degree": DEGREE, "ef_construction": CANDIDATES, "build_thread_count": BUILD_THREADS}
    coding = {"base_quantization_type": "sq8_uniform", "use_reorder": True, "precise_quantization_type": "fp32"}
    parameters = {"dtype": "float32", "metric_type": "l2", "dim": dim, "index_param": graph | coding}
    index = pyvsag.Index("hgraph", json.dumps(parameters))
    index.build(base.reshape(-1), np.arange(rows), rows, dim)

    def search(queries: np.ndarray, ef: int) -> np.ndarray:
        effort = json.dumps({"hgraph": {"ef_search": ef}})
        return np.array([index.knn_search(query, K, effort)[0] for query in queries])

    return search, None


PEERS = {"ScaNN": scann, "SVS": svs, "VSAG": vsag}
