"""Takes a table of vectors that is larger than the memory limit through its life, at two sizes.

    target/bench/bin/python bench/large_table.py PROGRAM [--rows 1000000 10000000] [--memory-limit 2GB]

The steps are a load, an hnsw index, filtered searches, an update of every row, a delete of a third, a dump in COPY's text
format, and a restart up to the first search. The searches are repeated after each change. A step that writes ends with
VACUUM, so its time includes the background work that it has caused. The vectors are synthetic, and are generated in blocks.

The program prints the time, the server's CPU time and its peak anonymous memory for each step. It fails if

- that memory passes 1.2 times the limit plus that of an empty server,
- the recall of a filter is below 0.95 at default settings,
- the time of a step grows 1.3 times as fast as the rows, or that of a search 0.3 times as fast.

The searches of a step are the first after a change, so they also build the filters' bitmaps and fill the page cache. The
program then prints the time of later searches, and the recall with `hnsw.ef_search = 100`.

The larger table needs about three times its vectors' size on the disk of the temporary directory.
"""

import argparse
import contextlib
import itertools
import pathlib
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from typing import NamedTuple

import numpy as np
import psycopg
import wire
from harness import servers

DIM, DIRECTIONS, TENANTS = 384, 24, 100
BLOCK_ROWS, QUERIES, K = 10_000, 50, 10
# Each search is for the rows whose tenant is below one of these numbers.
TENANT_BOUNDS = (50, 10, 1)
MEMORY_FACTOR, RECALL_MIN, STEP_GROWTH_MAX, SEARCH_GROWTH_MAX = 1.2, 0.95, 1.3, 0.3
SAMPLE_SECONDS = 0.02
WIDE_EF_SEARCH = 100
LATER_QUERIES = 300
BASIS = np.random.default_rng(0).standard_normal((DIRECTIONS, DIM), dtype=np.float32)
# A row of `docs` in COPY's binary format. Each value follows its length.
COPIED_ROW = np.dtype(
    [("fields", ">i2"), ("id", ">i4", 2), ("tenant", ">i4", 2), ("length", ">i4"), ("dim", ">u2", 2), ("v", ">f4", DIM)]
)


def vectors(count: int, seed: int) -> np.ndarray:
    """Unit vectors in which a few directions matter, as in `datasets.Embedded`."""
    random = np.random.default_rng(seed)
    rows = random.standard_normal((count, DIRECTIONS), dtype=np.float32) @ BASIS
    rows += random.standard_normal(rows.shape, dtype=np.float32)
    return rows / np.linalg.norm(rows, axis=1, keepdims=True)


QUERY_VECTORS = vectors(QUERIES, 1)


def blocks(rows: int) -> Iterator[tuple[np.ndarray, np.ndarray]]:
    """Yields the ids and the vectors of the table's rows."""
    for first in range(0, rows, BLOCK_ROWS):
        ids = np.arange(first, min(rows, first + BLOCK_ROWS))
        yield ids, vectors(len(ids), 2 + first)


def true_neighbours(rows: int) -> dict[tuple[int, bool], np.ndarray]:
    """The nearest ids for each query, by the bound on the tenant and by whether a third of the rows is deleted."""
    empty = (np.empty((QUERIES, 0), dtype=np.int64), np.empty((QUERIES, 0), dtype=np.float32))
    best = {(bound, is_deleted): empty for bound in TENANT_BOUNDS for is_deleted in (False, True)}
    for ids, block in blocks(rows):
        distances = -QUERY_VECTORS @ block.T
        for (bound, is_deleted), (best_ids, best_distances) in best.items():
            allowed = (ids % TENANTS < bound) & ((ids % 3 != 0) | (not is_deleted))
            all_ids = np.hstack([best_ids, np.tile(ids[allowed], (QUERIES, 1))])
            all_distances = np.hstack([best_distances, distances[:, allowed]])
            near = np.argpartition(all_distances, K, axis=1)[:, :K]
            best[bound, is_deleted] = (np.take_along_axis(all_ids, near, 1), np.take_along_axis(all_distances, near, 1))
    return {case: ids for case, (ids, _) in best.items()}


def anonymous_megabytes(pid: int) -> float:
    status = pathlib.Path(f"/proc/{pid}/status").read_text()
    return int(status.partition("RssAnon:")[2].split()[0]) / 1024


class Step(NamedTuple):
    seconds: float
    cpu_seconds: float
    peak_megabytes: float
    # The lowest recall of a filter, if the step searches.
    recall: float | None


def measured(pid: int, work: Callable[[], float | None]) -> Step:
    """Runs a step, which returns its recall or None."""
    samples, is_done = [anonymous_megabytes(pid)], threading.Event()

    def sample() -> None:
        while not is_done.wait(SAMPLE_SECONDS):
            samples.append(anonymous_megabytes(pid))

    threading.Thread(target=sample, daemon=True).start()
    cpu, begun = wire.processor(pid), time.perf_counter()
    try:
        recall = work()
    finally:
        is_done.set()
    return Step(time.perf_counter() - begun, wire.processor(pid) - cpu, max(samples), recall)


class Table:
    """The steps on one connection."""

    def __init__(self, connection: psycopg.Connection, rows: int):
        self.connection, self.rows = connection, rows

    def load(self) -> None:
        self.connection.execute(
            f"CREATE TABLE docs (id int PRIMARY KEY, tenant int, revision int DEFAULT 0, v vector({DIM}))"
        )
        with self.connection.cursor().copy("COPY docs (id, tenant, v) FROM STDIN (FORMAT binary)") as copy:
            copy.write(b"PGCOPY\n\xff\r\n\0" + bytes(8))
            for ids, block in blocks(self.rows):
                copied = np.zeros(len(ids), COPIED_ROW)
                copied["fields"], copied["length"], copied["dim"], copied["v"] = (3, 4 + 4 * DIM, (DIM, 0), block)
                copied["id"][:, 0], copied["id"][:, 1] = 4, ids
                copied["tenant"][:, 0], copied["tenant"][:, 1] = 4, ids % TENANTS
                copy.write(copied.tobytes())
            copy.write(b"\xff\xff")
        self.connection.execute("VACUUM ANALYZE docs")

    def write(self, statement: str) -> None:
        self.connection.execute(statement)
        self.connection.execute("VACUUM docs")

    def nearest(self, bound: int, query: np.ndarray) -> set[int]:
        statement = f"SELECT id FROM docs WHERE tenant < {bound} ORDER BY v <-> %b::vector LIMIT {K}"
        return {id for (id,) in self.connection.execute(statement, [wire.Vector(query)])}

    def search(self, truth: dict[tuple[int, bool], np.ndarray], is_deleted: bool) -> float:
        def recall(bound: int) -> float:
            pairs = zip(QUERY_VECTORS, truth[bound, is_deleted], strict=True)
            return sum(len(self.nearest(bound, query) & set(ids)) for query, ids in pairs) / (QUERIES * K)

        return min(map(recall, TENANT_BOUNDS))

    def wide_search(self, truth: dict[tuple[int, bool], np.ndarray], is_deleted: bool) -> float:
        with self.connection.transaction():
            self.connection.execute(f"SET LOCAL hnsw.ef_search = {WIDE_EF_SEARCH}")
            return self.search(truth, is_deleted)

    def warm_milliseconds(self) -> float:
        """The mean time of a search over all filters, in the second of two rounds."""
        queries = vectors(LATER_QUERIES, 77)
        for _ in range(2):
            begun = time.perf_counter()
            for bound, query in itertools.product(TENANT_BOUNDS, queries):
                self.nearest(bound, query)
        return (time.perf_counter() - begun) * 1000 / (len(TENANT_BOUNDS) * LATER_QUERIES)

    def dump(self) -> None:
        with self.connection.cursor().copy("COPY docs TO STDOUT") as copy:
            dumped = sum(1 for _ in copy)
        assert dumped == self.rows * 2 // 3, f"the dump has {dumped} rows"


def life(program: str, rows: int, limit_megabytes: int) -> tuple[dict[str, Step], float]:
    """Returns the steps for one size, and the anonymous memory of the empty server."""
    truth, steps = true_neighbours(rows), {}

    def note(name: str, step: Step) -> None:
        steps[name] = step
        print(f"{rows:,} rows, {name}: {step}", file=sys.stderr, flush=True)
        if step.recall is not None:
            print(f"{rows:,} rows, {name}: later searches take {table.warm_milliseconds():.2f} ms", flush=True)
            recall = table.wide_search(truth, is_deleted="delete" in steps)
            print(f"{rows:,} rows, {name}: recall {recall:.3f} with ef_search = {WIDE_EF_SEARCH}", flush=True)

    with tempfile.TemporaryDirectory(prefix="large-table-") as folder, contextlib.ExitStack() as running:

        def start() -> tuple[int, Table]:
            options = ["--memory-limit", f"{limit_megabytes}MB"]
            server = running.enter_context(servers.quiver(program, folder, options=options))
            servers.create_extension(server)
            return server.pid, Table(running.enter_context(wire.connect(server.url())), rows)

        pid, table = start()
        empty = anonymous_megabytes(pid)
        work: dict[str, Callable[[], float | None]] = {
            "load": table.load,
            "index": lambda: table.write("CREATE INDEX ON docs USING hnsw (v vector_l2_ops)"),
            "search": lambda: table.search(truth, False),
            "update": lambda: table.write("UPDATE docs SET revision = revision + 1"),
            "search after the update": lambda: table.search(truth, False),
            "delete": lambda: table.write("DELETE FROM docs WHERE id % 3 = 0"),
            "search after the delete": lambda: table.search(truth, True),
            "dump": table.dump,
        }
        for name, step in work.items():
            note(name, measured(pid, step))
        begun = time.perf_counter()
        running.close()
        pid, table = start()
        table.nearest(TENANTS, QUERY_VECTORS[0])
        note("restart", Step(time.perf_counter() - begun, wire.processor(pid), anonymous_megabytes(pid), None))
        note("search after the restart", measured(pid, lambda: table.search(truth, True)))
    return steps, empty


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", help="a quiver binary")
    parser.add_argument("--rows", type=int, nargs=2, default=[1_000_000, 10_000_000], metavar=("FEW", "MANY"))
    parser.add_argument("--memory-limit", type=wire.megabytes, default=2048, help="in MB or GB")
    options = parser.parse_args()
    (small, _), (large, empty) = (life(options.program, rows, options.memory_limit) for rows in options.rows)
    few, many = options.rows
    allowed, failures = MEMORY_FACTOR * options.memory_limit + empty, []
    print(f"| step | {few:,} rows: s (CPU s) | {many:,} rows: s (CPU s) | ratio (of CPU) | peak MB | recall |")
    for name, step in large.items():
        both = small[name], step
        ratio, cpu_ratio = (step.seconds / both[0].seconds, step.cpu_seconds / max(both[0].cpu_seconds, 0.01))
        peak, recalls = (max(it.peak_megabytes for it in both), [it.recall for it in both if it.recall is not None])
        times = " | ".join(f"{it.seconds:.2f} ({it.cpu_seconds:.2f})" for it in both)
        shown = ", ".join(f"{recall:.3f}" for recall in recalls)
        print(f"| {name} | {times} | {ratio:.1f} ({cpu_ratio:.1f}) | {peak:.0f} | {shown} |")
        checks = {
            "time": ratio <= (SEARCH_GROWTH_MAX if recalls else STEP_GROWTH_MAX) * many / few,
            "memory": peak <= allowed,
            "recall": all(recall >= RECALL_MIN for recall in recalls),
        }
        failures += [f"{name} ({check})" for check, passes in checks.items() if not passes]
    print(f"allowed memory: {allowed:.0f} MB; failed: {', '.join(failures) or 'nothing'}")
    sys.exit(bool(failures))


if __name__ == "__main__":
    main()
