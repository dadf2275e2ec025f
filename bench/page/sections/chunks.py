"""The section on the table of a retrieval application, with long vectors, texts and JSON, beside pgvector."""

import statistics
import time
import uuid
from collections.abc import Callable
from typing import Any, TypedDict

import numpy as np
import psycopg
from harness import servers
from pgvector.psycopg import register_vector
from psycopg.types.json import Jsonb

from page.context import Context
from page.markdown import number, paragraph, ratio, span, table
from page.section import Section

DIMENSIONS, RUNS, PER_DOCUMENT, GLOSSES = 1536, 30, 25, 12
INDEXES = ["(doc)", "(collection)", "USING gin (meta jsonb_path_ops)", "USING hnsw (v vector_cosine_ops)"]
SEARCH = "SELECT id, body, meta, v <=> %(q)s AS d FROM chunk {} ORDER BY d LIMIT 10"
STATEMENTS = {
    "search": SEARCH.format(""),
    "search for whole rows": "SELECT * FROM chunk ORDER BY v <=> %(q)s LIMIT 20",
    "search in one of 20 collections": SEARCH.format("WHERE collection = %(collection)s"),
    "search with `meta @> …`": SEARCH.format("WHERE meta @> %(meta)s"),
    "search by a JSON field": SEARCH.format("WHERE meta->>'source' = %(source)s"),
    "search by a JSON range": SEARCH.format("WHERE (meta->>'year')::int >= %(year)s"),
    "search with a join": """SELECT body, title FROM chunk JOIN document d ON d.id = doc WHERE owner <> %(collection)s
        ORDER BY v <=> %(q)s LIMIT 10""",
    "chunks of a document": "SELECT id, body, meta FROM chunk WHERE doc = %(doc)s",
    "chunks without a vector": "SELECT id FROM chunk WHERE v IS NULL LIMIT 100",
    "update of a counter": "UPDATE chunk SET hits = hits + 1 WHERE id = %(id)s",
}

Connection = psycopg.Connection[Any]


class Result(TypedDict):
    rows: int
    # For each statement, the milliseconds of Quiver and of pgvector: first as text, then prepared.
    times: dict[str, list[list[float]]]


def key(row: int) -> uuid.UUID:
    return uuid.uuid5(uuid.NAMESPACE_URL, f"chunk/{row}")


def load(connection: Connection, vectors: np.ndarray, glosses: list[str]) -> None:
    register_vector(connection)
    # pgvector builds its graph many times more slowly once it outgrows this setting.
    connection.execute(f"SET maintenance_work_mem = '{max(2048, len(vectors) // 120)}MB'")
    connection.execute(f"""CREATE TABLE document AS SELECT g id, g % 100 AS owner, 'title ' || g title
            FROM generate_series(0, {max(9999, len(vectors) // PER_DOCUMENT)}) g;
        ALTER TABLE document ADD PRIMARY KEY (id); SET hnsw.iterative_scan = strict_order;
        CREATE TABLE chunk (id uuid PRIMARY KEY, doc int, collection int, body text, meta jsonb, v vector({DIMENSIONS}), hits int)""")
    with connection.cursor().copy("COPY chunk FROM STDIN (FORMAT binary)") as copy:
        copy.set_types(["uuid", "int4", "int4", "text", "jsonb", "vector", "int4"])
        for row, vector in enumerate(vectors):
            doc, page = divmod(row, PER_DOCUMENT)
            body = " ".join(glosses[at % len(glosses)] for at in range(row * GLOSSES, (row + 1) * GLOSSES))
            meta = Jsonb({"source": f"{doc}.pdf", "page": page, "year": 2000 + doc % 26})
            copy.write_row((key(row), doc, doc % 20, body, meta, vector, 0))
    for index in INDEXES:
        connection.execute(f"CREATE INDEX ON chunk {index}")
    connection.execute("VACUUM ANALYZE")
    connection.execute("CHECKPOINT")


def milliseconds(both: list[Connection], sql: str, values: Callable[[int], Any], is_prepared: bool) -> list[float]:
    times: list[list[float]] = [[] for _ in both]
    for run in range(RUNS * is_prepared, RUNS * is_prepared + RUNS):
        parameters = values(run)
        call = (sql, parameters) if is_prepared else (psycopg.ClientCursor(both[0]).mogrify(sql, parameters), None)
        for connection, own in zip(both, times, strict=True):
            begun = time.perf_counter()
            connection.execute(*call, prepare=is_prepared, binary=is_prepared)
            own.append(1e3 * (time.perf_counter() - begun))
    return [statistics.median(own) for own in times]


def widened(base: np.ndarray, count: int) -> np.ndarray:
    dice = np.random.default_rng(1)
    chosen = base[np.resize(dice.permutation(len(base)), count)]
    layer = dice.standard_normal((base.shape[1], DIMENSIONS), dtype=np.float32)
    repeated = chosen[len(base) :]
    repeated[:] = 0.8 * repeated + 0.6 * base[dice.integers(len(base), size=len(repeated))]
    vectors: np.ndarray = chosen @ layer
    np.tanh(vectors, out=vectors)
    return vectors


def measure(context: Context, size: int = 25_000) -> Result:
    rows, data = context.size(size, smoke=500), context.words
    vectors = widened(data.base, rows + 2 * RUNS)

    def values(run: int) -> dict[str, object]:
        doc = run * 7 % (rows // PER_DOCUMENT)
        of_document = {"doc": doc, "source": f"{doc}.pdf", "meta": Jsonb({"source": f"{doc}.pdf"})}
        return {
            "q": vectors[rows + run],
            "collection": run % 20,
            "year": 2000 + run % 20,
            "id": key(run),
            **of_document,
        }

    with (
        servers.quiver(context.options.quiver) as quiver,
        context.postgresql() as postgresql,
        psycopg.connect(quiver.url(), autocommit=True) as own,
        psycopg.connect(postgresql.url(), autocommit=True) as peer,
    ):
        for connection in (own, peer):
            load(connection, vectors[:rows], [row["gloss"] for row in data.rows])
        times = {
            name: [milliseconds([own, peer], sql, values, is_prepared) for is_prepared in (False, True)]
            for name, sql in STATEMENTS.items()
        }
    return {"rows": rows, "times": times}


def render(result: Result) -> list[str]:
    method = f"""The table has {result["rows"]:,} rows with a `uuid` key, about a kilobyte of text, JSON, and a vector of
        {DIMENSIONS:,} dimensions that a fixed random layer makes of a WordNet embedding. It has B-trees on its document and
        collection, a GIN index on the JSON, and an HNSW index for the cosine distance at default settings. pgvector uses
        iterative scans. Each statement is sent as text with literals, and prepared with binary parameters. Times are medians
        of {RUNS} runs."""
    header = ["", "as text: Quiver, ms", "pgvector", "time ratio", "prepared: Quiver, ms", "pgvector", "time ratio"]
    rows = (
        [name, *(cell for own, peer in pairs for cell in (number(own, 2), number(peer, 2), ratio(own / peer)))]
        for name, pairs in result["times"].items()
    )
    return [paragraph(method), table(header, rows)]


def headline(result: Result) -> str:
    searches = [own / peer for name, pairs in result["times"].items() if "search" in name for own, peer in pairs]
    return f"""On a table with texts, JSON and {DIMENSIONS:,} dimensions, searches take {span(searches)} times as long as on
        pgvector, depending on their filters."""


SECTION = Section("chunks", "A table with texts and JSON", measure, render, headline)
