"""Runs VectorDBBench 2.0, unchanged, against Quiver, pgvector and LanceDB, one after the other, on the WordNet embeddings.

    bench/run-vectordbbench
    target/vectordbbench/bin/python bench/vectordbbench.py BINARY

Quiver and pgvector both get the command `pgvectorhnsw` with the same options. Quiver's figure is always that of the first period of searches
after a load and CREATE INDEX. Whichever has the lower recall runs again with a larger ef_search, until Quiver's recall lies between those of
two runs of pgvector, and pgvector's speed at that recall is interpolated. The exit status is 1 if Quiver is not at least 8 times as fast.
Nothing is downloaded.
"""

import argparse
import dataclasses
import json
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile

import datasets
import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
from harness import servers

GOAL = 8.0
M, EF_CONSTRUCTION = 16, 64
# To reach the other system's recall, ef_search rises by this factor, in at most this many further runs.
EF_STEP, FURTHER_RUNS = 1.5, 3
EF_SEARCH_MAX = 1000
RUN_SECONDS_MAX = 3600


@dataclasses.dataclass(frozen=True)
class Run:
    """The results of one VectorDBBench command. The durations are 0 if it loaded nothing."""

    system: str
    ef_search: int
    insert_seconds: float
    index_seconds: float
    recall: float
    # One figure for each period of concurrent searches, in the order in which they ran.
    searches_per_second: list[float]
    serial_p99_seconds: float


def write_dataset(wordnet: pathlib.Path, target: pathlib.Path, rows: int | None) -> tuple[int, int]:
    """Writes the three files of a custom data set, and returns the number of its rows and dimensions."""
    base = datasets.vectors(pq.read_table(wordnet / "base.parquet", columns=["embedding"]))[:rows]
    queries = datasets.vectors(pq.read_table(wordnet / "queries.parquet", columns=["embedding"]))
    target.mkdir(parents=True)
    for name, column, values in [
        ("train", "emb", base),
        ("test", "emb", queries),
        ("neighbors", "neighbors_id", datasets.nearest(base, queries, datasets.TRUTH)),
    ]:
        offsets = np.arange(len(values) + 1, dtype=np.int32) * values.shape[1]
        lists = pa.ListArray.from_arrays(offsets, values.reshape(-1))
        pq.write_table(pa.table({"id": np.arange(len(values)), column: lists}), target / f"{name}.parquet")
    return base.shape[0], base.shape[1]


class Benchmark:
    """Runs VectorDBBench's command line in a scratch directory that holds the data set."""

    def __init__(self, arguments: argparse.Namespace, scratch: pathlib.Path) -> None:
        self.arguments = arguments
        self.scratch = scratch
        self.rows, self.dimensions = write_dataset(arguments.data, scratch / "wordnet" / "files", arguments.rows)

    def pgvector_hnsw(self, system: str, server: servers.Server, ef_search: int, periods: int, loads: bool) -> Run:
        command = ["pgvectorhnsw", "--host", server.host, "--port", server.port, "--db-name", server.database]
        command += ["--user-name", server.user, "--password", server.password]
        command += ["--maintenance-work-mem", "1GB", "--max-parallel-workers", os.cpu_count() or 1]
        command += ["--ef-search", ef_search, *([] if loads else ["--skip-drop-old", "--skip-load"])]
        return self.run(system, ef_search, periods, command)

    def lancedb(self, ef_search: int) -> Run:
        command = ["lancedbivfhnswsq", "--uri", self.scratch / "lancedb", "--ef", ef_search]
        return self.run("LanceDB", ef_search, 1, command)

    def run(self, system: str, ef_search: int, periods: int, command: list[object]) -> Run:
        options = {
            "m": M,
            "ef-construction": EF_CONSTRUCTION,
            "k": self.arguments.k,
            "num-concurrency": ",".join([str(self.arguments.clients)] * periods),
            "concurrency-duration": self.arguments.seconds,
            "db-label": system,
            "case-type": "PerformanceCustomDataset",
            "custom-case-name": "WordNet",
            "custom-dataset-name": "wordnet",
            "custom-dataset-dir": "files",
            "custom-dataset-size": self.rows,
            "custom-dataset-dim": self.dimensions,
            "custom-dataset-metric-type": "L2",
            "custom-dataset-file-count": 1,
        }
        output = self.arguments.output.resolve() / f"{system}-{ef_search}"
        shutil.rmtree(output, ignore_errors=True)
        output.mkdir(parents=True)
        environment = {
            "DATASET_LOCAL_DIR": str(self.scratch),
            "RESULTS_LOCAL_DIR": str(output),
            "IR_DATASETS_HOME": str(self.scratch / "ir_datasets"),
            "HF_HUB_OFFLINE": "1",
        }
        program = pathlib.Path(sys.executable).with_name("vectordbbench")
        with open(output / "log", "w") as log:
            subprocess.run(
                [str(program), *map(str, command), *(f"--{name}={value}" for name, value in options.items())],
                cwd=self.scratch,
                env=os.environ | environment,
                stdout=log,
                stderr=subprocess.STDOUT,
                timeout=RUN_SECONDS_MAX,
                check=False,
            )
        run = read_result(system, ef_search, output)
        speeds = ", then ".join(f"{speed:,.0f}" for speed in run.searches_per_second)
        loading = f"insert {run.insert_seconds:.1f} s, index {run.index_seconds:.1f} s" if run.index_seconds else ""
        print(
            f"{system:9} ef_search {ef_search:4}  recall {run.recall:.4f}  {speeds} searches/s"
            f"  serial p99 {run.serial_p99_seconds * 1000:.1f} ms  {loading}",
            flush=True,
        )
        return run


def read_result(system: str, ef_search: int, output: pathlib.Path) -> Run:
    """VectorDBBench exits with 0 after a failed case, and only logs a failed search. Its result file and its log tell."""
    results = [result for path in output.glob("*/result_*.json") for result in json.loads(path.read_text())["results"]]
    if [result["label"] for result in results] != [":)"] or "search_embedding error" in (output / "log").read_text():
        sys.exit(f"VectorDBBench failed on {system}: see {output / 'log'}")
    metrics = results[0]["metrics"]
    return Run(
        system,
        ef_search,
        metrics["insert_duration"],
        metrics["optimize_duration"],
        metrics["recall"],
        metrics["conc_qps_list"],
        metrics["serial_latency_p99"],
    )


def ef_searches(first: int) -> list[int]:
    return sorted({min(round(first * EF_STEP**step), EF_SEARCH_MAX) for step in range(FURTHER_RUNS + 1)})


def quiver_run(benchmark: Benchmark, recall: float) -> Run:
    """The first run that reaches `recall`. Each loads a new server, so that its searches are the first after CREATE INDEX."""
    for ef_search in ef_searches(benchmark.arguments.ef_search):
        with servers.quiver(benchmark.arguments.binary) as server:
            run = benchmark.pgvector_hnsw("Quiver", server, ef_search, periods=2, loads=True)
        if run.recall >= recall:
            return run
    sys.exit(f"Quiver did not reach pgvector's recall of {recall:.4f}")


def pgvector_speed(benchmark: Benchmark, server: servers.Server, first: Run, recall: float) -> float:
    """Searches a second at a recall that is at least that of the first run, interpolated on a logarithmic scale.

    If no run reaches the recall, the speed of the most accurate one counts, which favours pgvector.
    """
    runs = [first]
    for ef_search in ef_searches(first.ef_search)[1:]:
        if runs[-1].recall < recall:
            runs.append(benchmark.pgvector_hnsw("pgvector", server, ef_search, periods=1, loads=False))
    runs.sort(key=lambda run: run.recall)
    speeds = np.log([run.searches_per_second[0] for run in runs])
    return float(np.exp(np.interp(recall, [run.recall for run in runs], speeds)))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    repository = pathlib.Path(__file__).resolve().parent.parent
    shared = pathlib.Path(os.environ.get("QUIVER_SHARED", repository.parent / "shared"))
    parser.add_argument("binary", help="a quiver binary")
    parser.add_argument("--data", type=pathlib.Path, default=shared / "data" / "wordnet")
    parser.add_argument("--rows", type=int, help="load only the first rows")
    parser.add_argument("--k", type=int, default=100, help="neighbours per search; VectorDBBench's default is 100")
    parser.add_argument("--ef-search", type=int, default=100)
    parser.add_argument("--clients", type=int, default=2 * (os.cpu_count() or 1))
    parser.add_argument("--seconds", type=int, default=5, help="length of one period of searches")
    parser.add_argument(
        "--output",
        type=pathlib.Path,
        default=repository / "bench" / "out" / "vectordbbench",
        help="where VectorDBBench's logs and result files go",
    )
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="vectordbbench-") as scratch:
        benchmark = Benchmark(arguments, pathlib.Path(scratch))
        print(
            f"{benchmark.rows:,} × {benchmark.dimensions}, k = {arguments.k}, {arguments.clients} clients", flush=True
        )
        # No checkpoint of PostgreSQL is to run while Quiver is measured.
        settings = {"shared_buffers": "4GB", "max_wal_size": "8GB", "checkpoint_timeout": "1h"}
        with servers.pgvector("pginstall18", **settings) as server:
            loaded = benchmark.pgvector_hnsw("pgvector", server, arguments.ef_search, periods=1, loads=True)
            quiver = quiver_run(benchmark, loaded.recall)
            pgvector = pgvector_speed(benchmark, server, loaded, quiver.recall)
        benchmark.lancedb(arguments.ef_search)
    first = quiver.searches_per_second[0]
    print(
        f"At recall {quiver.recall:.4f}, right after CREATE INDEX: Quiver {first:,.0f}, pgvector {pgvector:,.0f} searches/s."
        f" The ratio is {first / pgvector:.1f}; the goal of {GOAL:.0f} is {'met' if first >= GOAL * pgvector else 'missed'}."
    )
    sys.exit(first < GOAL * pgvector)


if __name__ == "__main__":
    main()
