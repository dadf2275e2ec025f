"""Value, text and sparse indexes on a node with an empty cache: their answers, the bytes that they fetch, and damage."""

import contextlib
import os
from collections.abc import Iterator
from dataclasses import dataclass, field

import psycopg
import pytest
from harness import cold_node, nodes, runs, throttled_s3, waiting

BINARY = os.environ.get("QUIVER_BIN", "")
pytestmark = pytest.mark.skipif(not BINARY, reason="QUIVER_BIN names no binary")

# Enough for every index file to be read by range.
ROWS = 30_000
SMALL_CACHE = ("--cache-size", "1MB")
INDEX_FILES = (".lookup", ".order", ".bm25", ".sparse")

TABLE = """CREATE TABLE t (
    id int PRIMARY KEY, n bigint, h int, name text UNIQUE, tags int[], doc jsonb, body text, s sparsevec(9000))"""
FILL = """INSERT INTO t SELECT
    i, nullif(i * 7919::bigint % 10007, 5), nullif(i % 5003, 5), left(md5(i::text), 12 + i % 9),
    ARRAY[i % 2, 10 + i % 1009], ('{"a": ' || i % 3 || ', "b": ' || i % 997 || '}')::jsonb,
    'all w' || i % 7 || ' x' || i % 1013 || repeat(' y' || i % 4001, 1 + i % 3) || ' z' || i,
    CASE WHEN i % 100 > 0 THEN
        format('{%s:1,%s:%s,%s:2}/9000', 2 + i % 50, 100 + i % 3001, 1 + i / 1e4, 4000 + i % 4999)::sparsevec
    END
    FROM generate_series"""
# The first indexes are written with their segment, and the others by a later job.
EARLY_INDEXES = ["(n)", "USING gin (tags)", "USING bm25 (body) WITH (text_config = 'simple')"]
LATE_INDEXES = ["USING hash (h)", "((id % 5), n DESC)", "USING gin (doc)", "USING gin (name gin_trgm_ops)"]
LATE_INDEXES += ["USING gin (to_tsvector('simple', body))"]
LATE_INDEXES += [f"USING hnsw (s sparsevec_{metric}_ops)" for metric in ["ip", "cosine", "l1"]]


def where(condition: str) -> str:
    return f"SELECT count(*), sum(id) FROM t WHERE {condition}"


def matching(query: str) -> str:
    return f"to_tsvector('simple', body) @@ to_tsquery('simple', '{query}')"


def best(score: str, condition: str = "true") -> str:
    return f"SELECT id, {score} FROM t WHERE {condition} ORDER BY {score} LIMIT 8"


# Statements that need a small part of one file each.
SELECTIVE = {
    "btree": where("n = 77"),
    "unique": where("name BETWEEN 'abc' AND 'abd'"),
    "hash": where("h = 77"),
    "array": where("tags @> ARRAY[500]"),
    "jsonb": where("""doc @> '{"b": 77}'"""),
    "trigrams": where("name LIKE '%abcd%'"),
    "lexemes": where(matching("x77 & w3")),
    "bm25": best("body <@> 'x77 y77'"),
    "sparse": best("s <#> '{177:1,4077:2}/9000'"),
}
CONDITIONS = ["n < 0", "n <= 0", "n >= 10006", "n > 10006", "n BETWEEN 900 AND 1400", "n > 20", "n IS NULL"]
CONDITIONS += ["n = 3 OR h = 4", "h IS NULL", "h IN (-1, 0, 5002, 5003)", "id % 5 = 2 AND n < 50", "name LIKE 'ff%'"]
CONDITIONS += ["tags @> ARRAY[1, 500]", "tags && ARRAY[10, 1018, 9999]", "doc ? 'c'", "name % 'c4ca4238a0b92'"]
CONDITIONS += ["doc @@ '$.a == 1 && ($.b == 5 || $.b == 6)'"]
CONDITIONS += map(matching, ["a", "zz", "all", "z9999", "z1:*", "!w1 & x5", "w3 <-> x3", "!(w1 | w2)"])
# Together these search for every value, so they meet every border between pages.
CONDITIONS += [f"h IN {tuple(range(first, first + 250))}" for first in range(0, 5003, 250)]
STATEMENTS = [
    *SELECTIVE.values(),
    *map(where, CONDITIONS),
    *(best(f"body <@> '{words}'") for words in ["a", "zz", "all w1", "z9999 z9998 x1 x1"]),
    best("body <@> 'w1 x5'", "n < 300"),
    *(best(f"s {operator} '{{1:1,2:1,3100:1,3500:1,8998:2,9000:1}}/9000'") for operator in ["<#>", "<=>", "<+>"]),
    best("s <=> '{7:1}/9000'", "h < 50"),
    *(f"SELECT n FROM t ORDER BY n {order} LIMIT 1500" for order in ["", "DESC", "NULLS FIRST"]),
    "SELECT name FROM t WHERE name > '8' ORDER BY name LIMIT 3000",
    "SELECT DISTINCT ON (id % 5) id % 5, n FROM t ORDER BY id % 5, n DESC",
    "SELECT min(name), max(name) FROM t",
    *(f"SELECT sum(b.id) FROM t a JOIN t b USING ({column}) WHERE a.id < 40" for column in "nh"),
    f"SELECT ts_rank(to_tsvector('simple', body), 'y7') FROM t WHERE {matching('y7 | x9')} ORDER BY 1 DESC LIMIT 5",
]


@dataclass
class Store:
    """A bucket with the table, and the answers of the node that wrote it and had all of its files."""

    bucket: throttled_s3.Bucket
    answers: dict[str, list[tuple[object, ...]]] = field(default_factory=dict)

    def start(self, *options: str) -> contextlib.AbstractContextManager[psycopg.Connection]:
        return cold_node.started(BINARY, self.bucket.folder.parent / "data", self.bucket, *options)

    def check(self, db: psycopg.Connection, sql: str) -> None:
        assert db.execute(sql).fetchall() == self.answers[sql], sql

    def reads(self, *extensions: str) -> list[throttled_s3.Request]:
        return [it for it in self.bucket.requests if it.kind == "GET" and it.key.endswith(extensions)]


@pytest.fixture(scope="module")
def store(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Store]:
    with throttled_s3.bucket(tmp_path_factory.mktemp("cold_indexes") / "bucket") as bucket:
        store = Store(bucket)
        with store.start() as db:
            early, late = ([f"CREATE INDEX ON t {it}" for it in some] for some in [EARLY_INDEXES, LATE_INDEXES])
            for sql in ["CREATE EXTENSION pg_trgm", TABLE, *early, f"{FILL}(1, {ROWS}) i", "VACUUM t", *late]:
                db.execute(sql)
            db.execute("VACUUM t")
            db.execute("DELETE FROM t WHERE id % 101 = 0")
            store.answers = {sql: db.execute(sql).fetchall() for sql in STATEMENTS}
        assert not store.reads(".outline")
        yield store


@pytest.mark.slow
def test_answers_are_those_of_a_warm_node(store: Store) -> None:
    # Frequent restarts keep the files from being promoted.
    for first in range(runs.sized(2, 5)):
        with store.start(*SMALL_CACHE) as db:
            for sql in STATEMENTS[first::5]:
                store.check(db, sql)
        assert sum(nodes.file_sizes(store.bucket.folder.parent / "data/cache").values()) <= 1 << 20


@pytest.mark.slow
@pytest.mark.parametrize("table", ["t", "clone"])
def test_a_selective_statement_reads_a_small_part_of_its_index_once(store: Store, table: str) -> None:
    with store.start(*SMALL_CACHE) as db:
        if table != "t":
            db.execute(f"CREATE TABLE {table} CLONE t")
        for kind, original in SELECTIVE.items():
            sql = original.replace("FROM t", f"FROM {table}")
            store.bucket.requests.clear()
            assert db.execute(sql).fetchall() == store.answers[original]
            (file,) = {it.key for it in store.reads(*INDEX_FILES)}
            reads = store.reads(file, ".outline")
            assert sum(it.size for it in reads) < store.bucket.size(file) / 3, kind
            db.execute(sql)
            assert store.reads(file, ".outline") == reads, kind


def test_damage_is_an_error_that_is_not_cached(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    read = store.bucket.read
    with store.start(*SMALL_CACHE) as db:
        for sql in SELECTIVE.values():
            for extensions in [(".outline",), INDEX_FILES]:

                def damaged(key: str, start: int, end: int, extensions: tuple[str, ...] = extensions) -> bytes:
                    content = bytearray(read(key, start, end))
                    content[-1] ^= key.endswith(extensions)
                    return bytes(content)

                with monkeypatch.context() as patch:
                    patch.setattr(store.bucket, "read", damaged)
                    with pytest.raises(psycopg.errors.DataCorrupted, match="|".join(extensions)):
                        db.execute(sql)
            store.check(db, sql)


@pytest.mark.slow
def test_hot_indexes_are_downloaded(store: Store) -> None:
    with store.start() as db:

        def is_downloaded_after_use() -> bool:
            for sql in SELECTIVE.values():
                store.check(db, sql)
            return sum(it.size == store.bucket.size(it.key) for it in store.reads(*INDEX_FILES)) >= len(SELECTIVE)

        waiting.until("the indexes are downloaded", is_downloaded_after_use)


def test_an_outline_is_deleted_with_its_file(store: Store) -> None:
    with store.start() as db:
        before = set(store.bucket.stored(".outline"))
        db.execute("CREATE INDEX dropped ON t (h, id)")
        db.execute("VACUUM t")
        outlines = set(store.bucket.stored(".outline")) - before
        assert outlines
        db.execute("DROP INDEX dropped")

        def is_deleted_after_vacuum() -> bool:
            db.execute("VACUUM t")
            return not outlines & set(store.bucket.stored())

        waiting.until("the outlines are deleted", is_deleted_after_vacuum)
