"""Measures the recall of an index at default settings, through SQL that Quiver and pgvector both accept."""

from collections.abc import Iterator
from dataclasses import dataclass

import numpy as np
import psycopg
from pgvector import HalfVector, Vector
from pgvector.psycopg import register_vector

K = 10
OPERATORS = {"l2": "<->", "cosine": "<=>", "ip": "<#>"}
# The number of parts in which rows are added or replaced. Quiver writes each to a segment, and merges the segments.
PARTS = 4


def distances(rows: np.ndarray, queries: np.ndarray, metric: str) -> np.ndarray:
    """A matrix with a line for each query, whose values order the rows as the metric does."""
    rows, queries = rows.astype(np.float64), queries.astype(np.float64)
    if metric == "ip":
        return -queries @ rows.T
    if metric == "cosine":
        rows, queries = (it / np.linalg.norm(it, axis=1, keepdims=True) for it in (rows, queries))
    rows, queries = rows - rows.mean(axis=0), queries - rows.mean(axis=0)
    return (rows * rows).sum(axis=1) - 2 * queries @ rows.T


@dataclass
class Table:
    """The table `recall`, whose ids are the row numbers of `rows`."""

    connection: psycopg.Connection
    rows: np.ndarray
    queries: np.ndarray
    metric: str
    type: str = "vector"
    method: str = "hnsw"

    def __post_init__(self) -> None:
        register_vector(self.connection)
        self.value = Vector if self.type == "vector" else HalfVector
        if self.type == "halfvec":
            self.rows, self.queries = self.rows.astype(np.float16), self.queries.astype(np.float16)

    def create(self) -> None:
        self.connection.execute("DROP TABLE IF EXISTS recall")
        self.connection.execute(f"CREATE TABLE recall (id int, v {self.type}({self.rows.shape[1]}))")

    def index(self) -> None:
        self.connection.execute(f"CREATE INDEX ON recall USING {self.method} (v {self.type}_{self.metric}_ops)")

    def insert(self, ids: range) -> None:
        with self.connection.cursor().copy("COPY recall FROM STDIN (FORMAT binary)") as copy:
            copy.set_types(["int4", self.type])
            for id in ids:
                copy.write_row((id, self.value(self.rows[id])))

    def parts(self) -> Iterator[range]:
        return (range(len(self.rows) * part // PARTS, len(self.rows) * (part + 1) // PARTS) for part in range(PARTS))

    def load_fresh(self) -> None:
        """Builds the index over all rows at once."""
        self.create()
        self.insert(range(len(self.rows)))
        self.index()
        self.connection.execute("VACUUM ANALYZE recall")

    def load_in_memory(self) -> None:
        """Adds all rows to an existing index."""
        self.create()
        self.index()
        self.insert(range(len(self.rows)))

    def load_merged(self) -> None:
        self.create()
        self.index()
        for part in self.parts():
            self.insert(part)
            self.connection.execute("VACUUM recall")

    def replace_rows(self) -> None:
        for part in self.parts():
            self.connection.execute("DELETE FROM recall WHERE id >= %s AND id < %s", (part.start, part.stop))
            self.insert(part)
            self.connection.execute("VACUUM recall")

    def recall(self) -> float:
        """The share of the K nearest rows that searches find. A row that ties with the K-th counts as found."""
        self.connection.execute("SET enable_seqscan = off")
        sql = f"SELECT id FROM recall ORDER BY v {OPERATORS[self.metric]} %b LIMIT {K}"
        found = 0
        for query, exact in zip(self.queries, distances(self.rows, self.queries, self.metric), strict=True):
            ids = [id for (id,) in self.connection.execute(sql, (self.value(query),))]
            found += np.count_nonzero(exact[ids] <= np.partition(exact, K - 1)[K - 1])
        self.connection.execute("RESET enable_seqscan")
        return found / (K * len(self.queries))
