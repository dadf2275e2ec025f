"""A client that calls libpq directly. psycopg's cursors take about as much CPU time as Quiver needs for a whole search."""

from collections.abc import Callable

import numpy as np
import psycopg
import wire

BINARY = psycopg.pq.Format.BINARY


class Client:
    """Runs a prepared search whose only parameter is the query vector, and whose only column is an integer."""

    def __init__(self, url: str, sql: str, queries: np.ndarray, ef: int, first: int = 0) -> None:
        self.connection, self.first = psycopg.connect(url, autocommit=True), first
        self.connection.execute(f"SET hnsw.ef_search = {ef}")
        self.connection.pgconn.prepare(b"search", sql.replace("%b", "$1").encode())
        self.parameters = [[wire.vector_bytes(query)] for query in queries]

    def __enter__(self) -> Callable[[int], list[int]]:
        return self.search

    def __exit__(self, *_: object) -> None:
        self.connection.close()

    def search(self, turn: int) -> list[int]:
        parameters = self.parameters[(self.first + turn) % len(self.parameters)]
        result = self.connection.pgconn.exec_prepared(b"search", parameters, [BINARY], BINARY)
        if result.status != psycopg.pq.ExecStatus.TUPLES_OK:
            raise RuntimeError(result.error_message.decode())
        return [int.from_bytes(result.get_value(row, 0) or b"") for row in range(result.ntuples)]

    def told(self) -> None:
        """`wire.together` asks each client for its own figures, and this one has none."""
