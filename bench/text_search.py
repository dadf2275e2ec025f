"""Full-text search over real paragraphs, beside PostgreSQL and tantivy, in one run.

    target/bench/bin/python bench/text_search.py PROGRAM [--rows 1000000] [--parts ranked bm25 hybrid writes]

ranked: the top ten by ts_rank through a gin index, beside PostgreSQL. Times are those of the client.
bm25:   the top ten by BM25, beside tantivy. Quiver's time is the server's, from pg_stat_statements. tantivy's is that of the call
        that searches, without parsing the query, counting the matches or fetching the ids.
hybrid: rrf over a BM25 and a vector search, beside its halves. The vectors are synthetic, so they show speed and not relevance.
writes: the rate of inserts into the table with both indexes.

The words of a query come from one paragraph, so frequent words are drawn as often as they occur. texts.py provides the corpus.
"""

import argparse
import contextlib
import pathlib
import random
import re
import statistics
import struct
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Any, TypedDict

import numpy as np
import psycopg
import tantivy
import texts
import wire
from harness import servers

PARTS = ["ranked", "bm25", "hybrid", "writes"]
K, TURNS, COPIED_ROWS, WRITE_SECONDS = 10, 3, 1_000, 5.0
DIM, CENTRES = 16, 1_000
# By default, rrf ranks this many rows of each half to find the top ten.
FUSED_ROWS = 40
HYBRID_TURNS = 9
RANKED = f"""SELECT id, ts_rank(tsv, q) FROM ranked, to_tsquery('english', %s) q
    WHERE tsv @@ q ORDER BY ts_rank(tsv, q) DESC LIMIT {K}"""
BM25 = f"SELECT id FROM docs ORDER BY body <@> %s::text LIMIT {K}"
NEAREST = f"SELECT id FROM docs ORDER BY embedding <=> %b::vector LIMIT {K}"
HYBRID = f"SELECT id FROM docs ORDER BY rrf(body <@> %s::text, embedding <=> %b::vector) LIMIT {K}"


class Built(TypedDict):
    seconds: float
    bytes: int


class Comparison(TypedDict):
    """The index of Quiver and that of its peer, and their mean milliseconds for each kind of query."""

    indexes: list[Built]
    queries: dict[str, list[float]]


class Data:
    """The paragraphs, a synthetic vector for each, and the source of the queries."""

    def __init__(self, paragraphs: list[str], queries: int, connection: psycopg.Connection) -> None:
        self.texts, self.count, rows = paragraphs, queries, len(paragraphs)
        generator = np.random.default_rng(7)
        centres = generator.normal(size=(CENTRES, DIM))[generator.integers(CENTRES, size=rows)]
        self.vectors = (centres + generator.normal(scale=0.5, size=(rows, DIM))).astype(np.float32)
        sample = [re.findall(r"\b[a-z]{3,20}\b", text.lower()) for text in self.texts[:5_000]]
        stop_words = "SELECT word FROM unnest(%s::text[]) word WHERE length(to_tsvector('english', word)) = 0"
        seen = sorted({word for text in self.texts[:5_000] for word in re.findall("[a-z]+", text.lower())})
        self.stop_words = {word for (word,) in connection.execute(stop_words, [seen])}
        self.sample = [[word for word in dict.fromkeys(words) if word not in self.stop_words] for words in sample]

    def queries(self, length: int) -> list[list[str]]:
        """Runs of this many words, without stop words."""
        chance = random.Random(length)
        chosen = chance.choices([words for words in self.sample if len(words) >= length], k=self.count)
        return [words[chance.randint(0, len(words) - length) :][:length] for words in chosen]

    def copy(self, connection: psycopg.Connection, table: str, has_vectors: bool) -> None:
        def row(id: int) -> bytes:
            fields = [struct.pack(">q", id), self.texts[id].encode()]
            fields += [wire.vector_bytes(self.vectors[id])] if has_vectors else []
            return struct.pack(">h", len(fields)) + b"".join(struct.pack(">i", len(it)) + it for it in fields)

        columns = "id, body, embedding" if has_vectors else "id, body"
        with connection.cursor().copy(f"COPY {table} ({columns}) FROM STDIN (FORMAT binary)") as copy:
            copy.write(b"PGCOPY\n\xff\r\n\0" + bytes(8))
            for start in range(0, len(self.texts), COPIED_ROWS):
                copy.write(b"".join(map(row, range(start, min(start + COPIED_ROWS, len(self.texts))))))
            copy.write(b"\xff\xff")
        connection.execute(f"VACUUM ANALYZE {table}")


@contextlib.contextmanager
def timed(label: str) -> Iterator[None]:
    begun = time.perf_counter()
    yield
    print(f"{label} in {time.perf_counter() - begun:,.1f} s", flush=True)


def build(connection: psycopg.Connection, server: str, table: str, method: str, rest: str) -> Built:
    begun = time.perf_counter()
    connection.execute(f"CREATE INDEX {table}_{method} ON {table} USING {method} {rest}")
    connection.execute(f"VACUUM {table}")
    seconds = time.perf_counter() - begun
    [(size,)] = connection.execute(f"SELECT pg_relation_size('{table}_{method}')").fetchall()
    print(f"{server}: built the {method} index in {seconds:,.1f} s, {size / 1e6:,.1f} MB", flush=True)
    return {"seconds": seconds, "bytes": size}


def milliseconds(search: Callable[[Any], object], queries: Sequence[Any]) -> list[float]:
    """The mean time of each query in some turns. The caller has warmed the caches."""
    spent = [0.0] * len(queries)
    for _ in range(TURNS):
        for at, query in enumerate(queries):
            begun = time.perf_counter()
            search(query)
            spent[at] += (time.perf_counter() - begun) * 1e3 / TURNS
    return spent


def server_milliseconds(connection: psycopg.Connection, statement: str, parameters: Sequence[Sequence[Any]]) -> float:
    """The mean time of a search inside the server, after a turn that warms the caches."""
    for turn in range(TURNS + 1):
        for values in parameters:
            assert len(connection.execute(statement, values, prepare=True).fetchall()) >= K
        if turn == 0:
            connection.execute("SELECT pg_stat_statements_reset()")
    totals = "SELECT sum(total_exec_time), sum(calls) FROM pg_stat_statements WHERE query LIKE 'SELECT id FROM docs%'"
    [(total, calls)] = connection.execute(totals).fetchall()
    assert calls == TURNS * len(parameters)
    return total / int(calls)


def are_alike(ranks: list[float], others: list[float]) -> bool:
    return len(ranks) == len(others) and np.allclose(ranks, others, rtol=1e-5)


def compare_ranked(
    data: Data, ours: psycopg.Connection, theirs: psycopg.Connection, differing_max: int = 0
) -> Comparison:
    """Fails if more than `differing_max` queries of one kind have other ranks than on PostgreSQL."""
    print("\nRanked @@ through a gin index")
    result: Comparison = {"indexes": [], "queries": {}}
    for name, connection in [("Quiver", ours), ("PostgreSQL", theirs)]:
        generated = "GENERATED ALWAYS AS (to_tsvector('english', body)) STORED"
        connection.execute(f"CREATE TABLE ranked (id bigint, body text, tsv tsvector {generated})")
        with timed(f"{name}: loaded and parsed the texts"):
            data.copy(connection, "ranked", has_vectors=False)
        result["indexes"].append(build(connection, name, "ranked", "gin", "(tsv)"))
    theirs.execute("CHECKPOINT")

    def ranks(connection: psycopg.Connection) -> Callable[[str], list[float]]:
        return lambda query: [rank for _, rank in connection.execute(RANKED, [query], prepare=True)]

    print("query           Quiver ms (mean, median)  PostgreSQL ms (mean, median)  times as fast (mean, median)")
    totals = np.zeros(2)
    for name, length, operator in [
        ("1 word", 1, ""),
        ("2 with AND", 2, "&"),
        ("3 with OR", 3, "|"),
        ("phrase", 2, "<->"),
    ]:
        queries = [f" {operator} ".join(words) for words in data.queries(length)]
        differing = [query for query in queries if not are_alike(ranks(ours)(query), ranks(theirs)(query))]
        assert len(differing) <= differing_max, f"the ranks of {differing} differ"
        spent = [milliseconds(ranks(connection), queries) for connection in [ours, theirs]]
        own, other = (np.array([statistics.mean(it), statistics.median(it)]) for it in spent)
        totals += [own[0], other[0]]
        result["queries"][name] = [float(own[0]), float(other[0])]
        print(f"{name:12}" + "".join(f"{it:14.2f}" for it in [*own, *other, *(other / own)]), flush=True)
    print(f"all queries: {totals[1] / totals[0]:.1f} times as fast")
    ours.execute("DROP TABLE ranked")
    return result


def load_docs(data: Data, connection: psycopg.Connection) -> Built:
    """Creates the table `docs` with its bm25 index."""
    connection.execute("CREATE EXTENSION pg_stat_statements; CREATE EXTENSION pg_textsearch")
    connection.execute(f"CREATE TABLE docs (id bigint, body text, embedding vector({DIM}))")
    with timed("Quiver: loaded the texts and synthetic vectors"):
        data.copy(connection, "docs", has_vectors=True)
    return build(connection, "Quiver", "docs", "bm25", "(body) WITH (text_config = 'english')")


def tantivy_index(data: Data, folder: str) -> tuple[tantivy.Index, Built]:
    """An index without positions, with English stems and the stop words of the sample."""
    schema = tantivy.SchemaBuilder().add_text_field("body", tokenizer_name="english", index_option="freq").build()
    index = tantivy.Index(schema, path=folder)
    analyzer = tantivy.TextAnalyzerBuilder(tantivy.Tokenizer.simple()).filter(tantivy.Filter.lowercase())
    analyzer = analyzer.filter(tantivy.Filter.custom_stopword(sorted(data.stop_words)))
    index.register_tokenizer("english", analyzer.filter(tantivy.Filter.stemmer("english")).build())
    begun = time.perf_counter()
    # One thread with ample memory writes one segment, which is the fastest to search.
    writer = index.writer(heap_size=2_000_000_000, num_threads=1)
    for text in data.texts:
        writer.add_document(tantivy.Document(body=text))
    writer.commit()
    writer.wait_merging_threads()
    seconds = time.perf_counter() - begun
    index.reload()
    size = sum(file.stat().st_size for file in pathlib.Path(folder).iterdir())
    print(f"tantivy: built its index with one thread in {seconds:,.1f} s")
    print(f"tantivy: {size / 1e6:,.1f} MB, segments: {index.searcher().num_segments}")
    return index, {"seconds": seconds, "bytes": size}


def tantivy_milliseconds(index: tantivy.Index, queries: list[str]) -> float:
    searcher, parsed = index.searcher(), [index.parse_query(query, ["body"]) for query in queries]
    for query in parsed:
        assert searcher.search(query, K, count=False).hits
    return statistics.mean(milliseconds(lambda query: searcher.search(query, K, count=False), parsed))


def compare_bm25(
    data: Data, connection: psycopg.Connection, built: Built, lengths: Sequence[int] = (1, 2, 3, 10, 25)
) -> Comparison:
    print("\nThe top ten by BM25")
    with tempfile.TemporaryDirectory(prefix="tantivy-") as folder:
        index, theirs = tantivy_index(data, folder)
        result: Comparison = {"indexes": [built, theirs], "queries": {}}
        print("words  Quiver ms  tantivy ms  times as fast")
        for length in lengths:
            queries = [" ".join(words) for words in data.queries(length)]
            own = server_milliseconds(connection, BM25, [[query] for query in queries])
            other = tantivy_milliseconds(index, queries)
            print(f"{length:5} {own:10.3f} {other:11.3f} {other / own:14.2f}", flush=True)
            result["queries"][f"{length} word{'s' * (length > 1)}"] = [float(own), other]
    return result


def compare_hybrid(data: Data, connection: psycopg.Connection) -> None:
    print(f"\nA hybrid search, with synthetic vectors of {DIM} dimensions: ms inside the server")
    print("words  rows of a half    BM25  vector     sum  hybrid  hybrid/sum")
    vectors = [wire.Vector(vector + 0.1) for vector in data.vectors[: data.count]]
    for length in [3, 10]:
        pairs = [(" ".join(words), vector) for words, vector in zip(data.queries(length), vectors, strict=True)]
        halves: list[tuple[str, Sequence[Any]]] = [
            (BM25, [pair[:1] for pair in pairs]),
            (NEAREST, [pair[1:] for pair in pairs]),
        ]
        deeper = [(sql.replace(f"LIMIT {K}", f"LIMIT {FUSED_ROWS}"), values) for sql, values in halves]
        searches = [(HYBRID, pairs), *halves, *deeper]
        # The searches take turns, so that background work affects them alike.
        turns = [[server_milliseconds(connection, *search) for search in searches] for _ in range(HYBRID_TURNS)]
        both, *alone = np.median(turns, axis=0)
        for limit, (words, near) in [(K, alone[:2]), (FUSED_ROWS, alone[2:])]:
            figures = "".join(f"{it:8.3f}" for it in [words, near, words + near, both])
            print(f"{length:5}{limit:16}{figures}{both / (words + near):12.2f}", flush=True)


def measure_writes(data: Data, connection: psycopg.Connection) -> None:
    print("\nInserts of one client into the table with a bm25 and an hnsw index")
    rows = len(data.texts)
    for batch in [1, 100]:
        statement = "INSERT INTO docs VALUES " + ", ".join(["(%b::bigint, %s::text, %b::vector)"] * batch)
        begun, written = time.perf_counter(), 0
        while time.perf_counter() - begun < WRITE_SECONDS:
            sources = [id % rows for id in range(written, written + batch)]
            values = [(rows + id, data.texts[id], wire.Vector(-data.vectors[id])) for id in sources]
            connection.execute(statement, [value for row in values for value in row], prepare=True)
            written += batch
        rate = written / (time.perf_counter() - begun)
        print(f"{batch:3} rows in a transaction: {rate:9,.0f} rows/s acknowledged", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", help="a quiver binary")
    parser.add_argument("--rows", type=int, default=1_000_000)
    parser.add_argument("--queries", type=int, default=50, help="of each kind")
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=PARTS)
    arguments = parser.parse_args()
    parts = set(arguments.parts)
    with servers.quiver(arguments.program) as quiver, wire.connect(quiver.url()) as ours:
        data = Data(texts.paragraphs(arguments.rows), arguments.queries, ours)
        print(f"{arguments.rows:,} paragraphs with {sum(map(len, data.texts)) / 1e6:,.0f} million characters")
        if "ranked" in parts:
            settings = {
                "shared_buffers": "4GB",
                "max_wal_size": "8GB",
                "maintenance_work_mem": "2GB",
                "work_mem": "64MB",
            }
            with servers.pgvector(**settings) as postgres, wire.connect(postgres.url()) as theirs:
                compare_ranked(data, ours, theirs)
        if parts == {"ranked"}:
            return
        print()
        built = load_docs(data, ours)
        if "bm25" in parts:
            compare_bm25(data, ours, built)
        if parts & {"hybrid", "writes"}:
            build(ours, "Quiver", "docs", "hnsw", "(embedding vector_cosine_ops)")
        if "hybrid" in parts:
            compare_hybrid(data, ours)
        if "writes" in parts:
            measure_writes(data, ours)


if __name__ == "__main__":
    main()
