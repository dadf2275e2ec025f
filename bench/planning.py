"""Statements that a server sees for the first time, over tables so small that planning is nearly all of the work. For `compare.py`."""

import functools
import itertools
import statistics
import time
from collections.abc import Callable, Iterator

import psycopg
from harness import servers

SECONDS = 0.3

TABLES = """
CREATE EXTENSION IF NOT EXISTS vector;
CREATE TABLE documents (id bigint PRIMARY KEY, tenant int, title text, at timestamptz, tags text[], meta jsonb);
CREATE INDEX ON documents (tenant, at);
CREATE TABLE chunks (id bigint PRIMARY KEY, document bigint, body text, v vector(3));
CREATE INDEX ON chunks USING hnsw (v vector_l2_ops);
INSERT INTO documents SELECT n, n % 5, 'title ' || n, now() FROM generate_series(1, 20) n;
INSERT INTO chunks SELECT n, n, 'body', ARRAY[n, 1, 2]::vector FROM generate_series(1, 20) n
"""

# An alias makes each text a new one; the plan cache would take a constant out.
STATEMENTS = {
    "a row by its key": "SELECT id, title AS {alias} FROM documents WHERE id = 7",
    "a page": "SELECT id, title AS {alias} FROM documents WHERE tenant = 3 AND at > '2020-01-01' ORDER BY at DESC LIMIT 20",
    "a search": "SELECT id AS {alias} FROM chunks WHERE document > 0 ORDER BY v <-> '[1,2,3]' LIMIT 10",
    "an update": "UPDATE documents AS {alias} SET title = upper(title) WHERE id = -1",
    "groups of a join": """SELECT d.title AS {alias}, count(*), max(c.id) FROM documents d JOIN chunks c ON c.document = d.id
        WHERE d.tenant IN (1, 2) GROUP BY d.title HAVING count(*) > 0 ORDER BY 2 DESC LIMIT 5""",
    "WITH, window, EXISTS": """WITH r AS (SELECT id, rank() OVER (ORDER BY at) AS k FROM documents WHERE tenant = 1)
        SELECT id AS {alias}, CASE WHEN k < 3 THEN 'top' ELSE 'rest' END FROM r
        WHERE EXISTS (SELECT 1 FROM chunks c WHERE c.document = r.id)""",
}


def speeds(server: servers.Server) -> dict[str, Callable[[], float]]:
    """For each statement how many a second are planned: what a new text takes longer than one whose plan is kept."""
    connection = psycopg.connect(server.url(), autocommit=True)
    connection.execute(TABLES)
    numbers = itertools.count()

    def seconds(text: str, aliases: Iterator[int]) -> float:
        times: list[float] = []
        end = time.perf_counter() + SECONDS
        while (start := time.perf_counter()) < end:
            result = connection.pgconn.exec_(text.format(alias=f"a{next(aliases)}").encode())
            if result.error_message:
                raise RuntimeError(result.error_message.decode())
            times.append(time.perf_counter() - start)
        return statistics.median(times)

    def speed(text: str) -> float:
        return 1 / (seconds(text, numbers) - seconds(text, itertools.repeat(0)))

    return {f"{name}, planned": functools.partial(speed, text) for name, text in STATEMENTS.items()}
