"""Graphs without a server: ours against faiss, hnswlib, usearch and those of index_peers.py, one search thread and two build threads each.

Each builds over the same vectors with M 16 and ef_construction 64, and is asked the same queries at each ef. Ours is the example
`sweep` of the crate quiver-index, which reads vectors from a flat file. Wall time, the best of three passes over the queries, with passes at all other
efs between them: a machine shared with others is slow for seconds at a time.

    target/bench/bin/python bench/index_only.py SWEEP [--set embedded|clustered] [--libraries NAME...]

The program measures a large synthetic set. `bench/run` measures WordNet.
"""

import argparse
import itertools
import json
import os
import pathlib
import subprocess
import tempfile
import time

import datasets
import index_peers
import numpy as np

EFS = (10, 20, 40, 60, 80, 120, 160, 320)
M, EF_CONSTRUCTION, BUILD_THREADS = 16, 64, 2
PASSES = 3
RECALLS = (0.95, 0.98, 0.99)


def ours(data, sweep: pathlib.Path, efs=EFS, quantization="auto") -> dict:
    with tempfile.TemporaryDirectory() as folder:
        for name, rows in (("base", data.base), ("queries", data.queries), ("truth", data.truth[:, :10].astype(np.int32))):
            rows.tofile(f"{folder}/{name}")
        command = [sweep, folder, str(data.base.shape[1]), str(BUILD_THREADS), ",".join(map(str, efs)), quantization]
        done = subprocess.run(command, check=True, capture_output=True, text=True)
    return json.loads(done.stdout)


def theirs(build, data, efs=EFS) -> dict:
    started = time.perf_counter()
    search, size = build(data.base)
    result = {"build_s": time.perf_counter() - started, "bytes": size, "ef": {}}
    for _ in range(PASSES):
        for ef in efs:
            began = time.perf_counter()
            found = search(data.queries, ef)
            qps = len(data.queries) / (time.perf_counter() - began)
            hits = sum(len(set(row) & set(truth[:10])) for row, truth in zip(found.tolist(), data.truth.tolist()))
            before = result["ef"].get(str(ef), {"qps": 0})
            result["ef"][str(ef)] = {"recall": hits / (10 * len(data.queries)), "qps": max(before["qps"], qps)}
    return result


def speed_at(efs: dict, recall: float) -> float | None:
    """Queries a second at a recall, between the two efs around it (linear in the recall)."""
    points = sorted((it["recall"], it["qps"]) for it in efs.values())
    for (low, slow), (high, fast) in itertools.pairwise(points):
        if low <= recall <= high and high > low:
            return slow + (fast - slow) * (recall - low) / (high - low)
    return None


def faiss(base, kind=None):
    import faiss as library

    library.omp_set_num_threads(BUILD_THREADS)
    dim = base.shape[1]
    index = kind(library, dim) if kind else library.IndexHNSWFlat(dim, M)
    index.hnsw.efConstruction = EF_CONSTRUCTION
    if not index.is_trained:
        index.train(base[:: max(1, len(base) // 50_000)])
    index.add(base)
    library.omp_set_num_threads(1)

    def search(queries, ef):
        index.hnsw.efSearch = ef
        return index.search(queries, 10)[1]

    return search, index.ntotal * index.storage.sa_code_size() + 4 * index.hnsw.neighbors.size()


def faiss_sq8(base):
    return faiss(base, lambda library, dim: library.IndexHNSWSQ(dim, library.ScalarQuantizer.QT_8bit, M))


def hnswlib(base):
    import hnswlib as library

    index = library.Index(space="l2", dim=base.shape[1])
    index.init_index(max_elements=len(base), ef_construction=EF_CONSTRUCTION, M=M)
    index.add_items(base, num_threads=BUILD_THREADS)

    def search(queries, ef):
        index.set_ef(max(ef, 10))
        return index.knn_query(queries, k=10, num_threads=1)[0]

    return search, index.index_file_size()


def usearch(base):
    from usearch.index import Index

    index = Index(ndim=base.shape[1], metric="l2sq", dtype="f32", connectivity=M, expansion_add=EF_CONSTRUCTION)
    index.add(np.arange(len(base)), base, threads=BUILD_THREADS)

    def search(queries, ef):
        index.expansion_search = ef
        return index.search(queries, 10, threads=1).keys

    return search, index.serialized_length


LIBRARIES = {"faiss": faiss, "faiss SQ8": faiss_sq8, "hnswlib": hnswlib, "usearch": usearch} | index_peers.PEERS


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("sweep", type=pathlib.Path, help="the example `sweep` of quiver-index, built with --release")
    parser.add_argument("--set", choices=["embedded", "clustered"], default="embedded")
    parser.add_argument("--rows", type=int, help="by default, 1,000,000 embedded or 50,000 clustered vectors")
    parser.add_argument("--libraries", nargs="*", choices=LIBRARIES, default=list(LIBRARIES))
    options = parser.parse_args()
    if options.set == "embedded":
        data = datasets.Embedded(options.rows or 1_000_000, 768)
    else:
        data = datasets.Clustered(options.rows or 50_000, 1536, pathlib.Path(__file__).parent / "out")
    print(f"{data.name}: seconds to build, and searches a second at a recall of {RECALLS}")
    for name in ["Quiver", *options.libraries]:
        got = ours(data, options.sweep) if name == "Quiver" else theirs(LIBRARIES[name], data)
        speeds = (speed_at(got["ef"], recall) for recall in RECALLS)
        print(f"{name:10}{got['build_s']:8.1f}", *(f"{it:9,.0f}" if it else f"{'-':>9}" for it in speeds), flush=True)


if os.environ.get("OMP_NUM_THREADS"):
    raise SystemExit("OMP_NUM_THREADS decides what faiss builds with: unset it")
if __name__ == "__main__":
    main()
