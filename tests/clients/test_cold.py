"""Statements on a node with an empty cache: their answers, the bytes that they fetch, and what the cache keeps."""

import concurrent.futures
import functools
import io
import os

import numpy as np
import psycopg
import pyarrow.parquet as pq
import pytest
from harness import cold_node, nodes, throttled_s3, waiting

BINARY = os.environ.get("QUIVER_BIN", "")
pytestmark = pytest.mark.skipif(not BINARY, reason="QUIVER_BIN names no binary")

# Just enough for the vectors, the rows and the key to be read by range.
ROWS, DIM = 24_000, 96
RANDOM = np.random.default_rng(1)
VECTORS = (RANDOM.standard_normal((ROWS, 12)) @ RANDOM.standard_normal((12, DIM))).astype(np.float32)
BODIES = [RANDOM.bytes(150).hex() for _ in range(ROWS)]
IDS = np.arange(ROWS)
IS_NULL, IS_DELETED = IDS % 1000 == 7, IDS % 1000 == 8
# Too small for a copy of the vectors or of the rows, so nothing but the key is promoted.
SMALL_CACHE = ("--cache-size", "2MB")


@pytest.fixture(scope="module")
def bucket(tmp_path_factory):
    with throttled_s3.bucket(tmp_path_factory.mktemp("cold") / "bucket") as running:
        yield running


@pytest.fixture(scope="module")
def start(bucket):
    start = functools.partial(cold_node.started, BINARY, bucket.folder.parent / "data", bucket)
    with start() as db:
        db.execute("CREATE EXTENSION pg_prewarm")
        columns = f"id int PRIMARY KEY, tenant int, body text, tags int[], v vector({DIM})"
        db.execute(f"CREATE TABLE t ({columns}) WITH (partition_key = tenant)")
        with db.cursor().copy("COPY t FROM STDIN (FORMAT BINARY)") as copy:
            copy.set_types(["int4", "int4", "text", "int4[]", "vector"])
            for id in range(ROWS):
                copy.write_row((id, id % 40, BODIES[id], [id] * (id % 3), None if IS_NULL[id] else VECTORS[id]))
        db.execute("VACUUM t")
        db.execute("CREATE INDEX graph ON t USING hnsw (v vector_l2_ops)")
        db.execute("VACUUM t")
        db.execute("DELETE FROM t WHERE id % 1000 = 8")
        waiting.until("replaced segments are deleted", lambda: len(bucket.stored(".parquet")) == 1)
    return start


def fetched(bucket, extension=""):
    reads = [it for it in bucket.requests if it.kind == "GET" and "/shards/" in it.key]
    return sum(it.size for it in reads if it.key.endswith(extension))


def stored(bucket, extension):
    return sum(map(bucket.size, bucket.stored(extension)))


def search(db, near, where="true", k=10):
    sql = f"SELECT id, body FROM t WHERE {where} ORDER BY v <-> '{(VECTORS[near] + 0.5).tolist()}' LIMIT {k}"
    rows = db.execute(sql).fetchall()
    assert all(body == BODIES[id] for id, body in rows)
    return [id for id, _ in rows]


def nearest(near, passes=True, k=10):
    ids = IDS[passes & ~IS_NULL & ~IS_DELETED]
    return ids[np.linalg.norm(VECTORS[ids] - VECTORS[near] - 0.5, axis=1).argsort()[:k]].tolist()


@pytest.mark.slow
def test_searches_find_the_nearest_rows_without_the_graph(start, bucket):
    with start(*SMALL_CACHE) as db:
        search(db, 1)
        assert fetched(bucket, ".parquet") < stored(bucket, ".parquet") / 8
        for where, passes in [("true", True), ("id % 3 = 0", IDS % 3 == 0), ("id % 71 = 0", IDS % 71 == 0)]:
            found = {near: search(db, near, where) for near in range(10)}
            assert all(len(ids) == 10 and (passes & ~IS_DELETED)[ids].all() for ids in found.values())
            assert sum(len({*ids} & {*nearest(near, passes)}) for near, ids in found.items()) >= 95
        assert search(db, 1, "id < 10") == [*nearest(1, IDS < 10), 7]
        assert len(set(search(db, 1, k=2000))) == 2000
        db.execute("SET enable_indexscan = off")
        assert search(db, 2) == nearest(2)
        assert fetched(bucket, ".hnsw") == 0
        waiting.until(
            "the cache fits its bound",
            lambda: 0 < sum(nodes.file_sizes(bucket.folder.parent / "data/cache").values()) <= 2 << 20,
        )


def test_a_tenant_reads_only_its_vectors(start, bucket):
    with start() as db:
        assert search(db, 1, "tenant = 8") == nearest(1, IDS % 40 == 8)
        assert fetched(bucket) < VECTORS.nbytes / 8


def test_an_upsert_does_not_fetch_the_columns_that_it_overwrites(start, bucket):
    rows = f"SELECT n, n % 40, 'new', NULL, '{VECTORS[0].tolist()}' FROM generate_series(0, {ROWS - 1}, 10) n"
    changes = "body = excluded.body, v = excluded.v"
    with start(*SMALL_CACHE) as db, db.transaction(force_rollback=True):
        assert db.execute(f"INSERT INTO t {rows} ON CONFLICT (id) DO UPDATE SET {changes}").rowcount == ROWS // 10
        # The old vectors of these rows alone would exceed this bound, and so would the pages of their texts.
        assert fetched(bucket, ".parquet") < VECTORS.nbytes / 10


def test_keys_and_columns_are_read_by_range(start, bucket):
    with start(*SMALL_CACHE) as db:
        assert db.execute("SELECT body FROM t WHERE id = 321").fetchall() == [(BODIES[321],)]
        assert 0 < fetched(bucket, ".key") < stored(bucket, ".key") / 4
        assert fetched(bucket) < 500_000
        assert db.execute("SELECT sum(id) FROM t").fetchone() == (IDS[~IS_DELETED].sum(),)
        assert fetched(bucket) < 800_000
        for id in [7, 8, ROWS - 1, ROWS, *range(0, ROWS, 499)]:
            expected = [] if id in (8, ROWS) else [(BODIES[id], [id] * (id % 3), None if id == 7 else True)]
            sql = "SELECT body, tags, v = %s FROM t WHERE id = %s"
            assert db.execute(sql, [VECTORS[id % ROWS], id]).fetchall() == expected
        with pytest.raises(psycopg.errors.UniqueViolation):
            db.execute("INSERT INTO t (id, tenant) VALUES (12345, 25)")
        totals = (max(np.array(BODIES)[~IS_DELETED]), (~IS_NULL & ~IS_DELETED).sum())
        assert db.execute("SELECT max(body), count(v) FROM t").fetchone() == totals


def test_new_keys_are_checked_without_the_key_files(start, bucket):
    with start(*SMALL_CACHE) as db, db.transaction(force_rollback=True):
        db.execute(f"INSERT INTO t (id, tenant) SELECT generate_series({ROWS}, {ROWS + 99}), 1")
        assert fetched(bucket, ".key") == 0
        with pytest.raises(psycopg.errors.UniqueViolation), db.transaction():
            db.execute(f"INSERT INTO t (id, tenant) SELECT {ROWS - 1}, 1 UNION ALL SELECT -generate_series(1, 99), 1")
        assert 0 < fetched(bucket, ".key") < stored(bucket, ".key") / 4


@pytest.mark.slow
def test_concurrent_searches_share_their_fetches(start, bucket, monkeypatch):
    with start(*SMALL_CACHE) as db:
        expected, alone = search(db, 1), fetched(bucket, ".lists")
    with start(*SMALL_CACHE) as db, concurrent.futures.ThreadPoolExecutor(6) as pool:
        monkeypatch.setattr(bucket, "latency", 0.1)

        def client(dsn):
            with psycopg.connect(dsn) as own:
                return search(own, 1)

        assert list(pool.map(client, [db.info.dsn] * 6)) == [expected] * 6
        assert fetched(bucket, ".lists") == alone > 0


def test_blocks_that_left_memory_come_from_disk_unless_they_are_damaged(start, bucket):
    # The 8.5 MB of these tenants' vectors exceed the 8 MiB of the block cache in memory.
    where, passes = "tenant < 37", IDS % 40 < 37
    blocks = bucket.folder.parent / "data/cache/.blocks"
    with start("--memory-limit", "64MB") as db:
        db.execute("SET enable_indexscan = off")
        assert search(db, 1, where) == nearest(1, passes)
        first = fetched(bucket, ".parquet")
        # The gaps between coalesced ranges are fetched but not cached.
        waiting.until("the blocks are cached", lambda: sum(nodes.file_sizes(blocks).values()) >= first * 0.98)
        assert search(db, 1, where) == nearest(1, passes)
        assert fetched(bucket, ".parquet") == first
        for file in blocks.glob("*/*"):
            file.write_bytes(bytes(file.stat().st_size))
        assert search(db, 1, where) == nearest(1, passes)
        assert fetched(bucket, ".parquet") > first


def test_a_hot_table_gets_its_graph(start, bucket):
    with start() as db:
        explain = f"EXPLAIN ANALYZE SELECT id FROM t ORDER BY v <-> '{VECTORS[1].tolist()}' LIMIT 10"
        assert "lists: 1" in str(db.execute(explain).fetchall())
        waiting.until("the graph is used", lambda: "lists: 1" not in str(db.execute(explain).fetchall()))
        assert fetched(bucket, ".hnsw") == stored(bucket, ".hnsw")
        assert search(db, 1)[0] == nearest(1)[0]


def test_damage_and_refusals_are_errors_that_are_not_cached(start, bucket, monkeypatch):
    read = bucket.read
    with start(*SMALL_CACHE) as db:
        for extension in [".places", ".key", ".parquet", ".lists"]:

            def damaged(key, first, end, extension=extension):
                return bytes(end - first) if key.endswith(extension) else read(key, first, end)

            with monkeypatch.context() as patch, pytest.raises(psycopg.errors.DataCorrupted, match=extension):
                patch.setattr(bucket, "read", damaged)
                db.execute("SELECT body FROM t WHERE id = 321")
                search(db, 1)
        with monkeypatch.context() as patch, pytest.raises(psycopg.Error, match="object store refused") as refused:
            patch.setattr(bucket, "refusal", lambda _kind, key: 403 if key.endswith(".parquet") else None)
            search(db, 1)
        assert not refused.value.sqlstate.startswith("XX")
        assert search(db, 1)[0] == nearest(1)[0]


def test_pg_prewarm(start, bucket):
    with start() as db:
        db.execute("CREATE ROLE stranger; CREATE VIEW shown AS SELECT 1; SET ROLE stranger")
        refusals = {"'t'": "42501", "'graph'": "42501", "'absent'": "42P01", "'shown'": "42809", "": "42883"}
        refusals |= {"NULL": "22023", "'t', 'fast'": "22023", "'t', 'read', 'main', 1, 2": "0A000"}
        for arguments, state in refusals.items():
            with pytest.raises(psycopg.Error) as refused:
                db.execute(f"SELECT pg_prewarm({arguments})")
            assert refused.value.sqlstate == state, arguments
        db.execute("RESET ROLE")
        db.execute("SELECT pg_prewarm(oid, 'read') FROM pg_class WHERE relname = 'graph'")
        assert (fetched(bucket, ".parquet"), fetched(bucket, ".key")) == (stored(bucket, ".parquet"), 0)
        (pages,) = db.execute("SELECT pg_prewarm(%s)", ["t"]).fetchone()
        search(db, 1, "id > 5")
        assert pages == -(-fetched(bucket) // 8192)
    with start(*SMALL_CACHE) as db:
        assert 0 < db.execute("SELECT pg_prewarm('t')").fetchone()[0] <= 256


def test_vectors_are_stored_once_and_other_programs_can_read_them(start, bucket):
    assert stored(bucket, ".places") < VECTORS.nbytes / 100 and not bucket.stored(".vec")
    table = pq.read_table(io.BytesIO(bucket.read(*bucket.stored(".parquet"), 0, 1 << 30)))
    ids = table["id"].to_numpy()
    assert table["body"].to_pylist() == [BODIES[id] for id in ids]
    assert table["v"].to_pylist() == [None if IS_NULL[id] else VECTORS[id].tolist() for id in ids]


@pytest.mark.slow
def test_a_filtered_search_fetches_its_rows_together_with_their_vectors(start, bucket, monkeypatch):
    with start(*SMALL_CACHE) as db:
        assert not [it for it in bucket.requests if it.kind == "LIST" and "/shards" in it.key]
        # Concurrent requests overlap at this latency even on a busy machine.
        monkeypatch.setattr(bucket, "latency", 1.0)
        assert search(db, 1, "id % 11 = 0")[0] == nearest(1, IDS % 11 == 0)[0]
        assert throttled_s3.round_trips([it for it in bucket.requests if it.kind == "GET" and "/shards" in it.key]) <= 4
        (cached,) = db.execute("SELECT sum(cached_bytes) FROM quiver.tables").fetchone()
        assert fetched(bucket) / 2 < cached <= fetched(bucket)


def test_a_clone_shares_the_cold_lists_and_the_vectors(start, bucket):
    with start(*SMALL_CACHE) as db, db.transaction(force_rollback=True):
        expected = search(db, 1)
        db.execute("ALTER TABLE t RENAME TO source; CREATE TABLE t CLONE source")
        assert search(db, 1) == expected
        assert db.execute("SELECT v = %s FROM t WHERE id = 321", [VECTORS[321]]).fetchall() == [(True,)]
        assert fetched(bucket, ".hnsw") == 0


@pytest.mark.slow
def test_a_cold_table_is_rewritten_and_its_lists_go_with_the_index(start, bucket):
    # This changes the table, so it comes last.
    with start(*SMALL_CACHE) as db:
        db.execute("DROP INDEX graph")
        waiting.until("the lists are deleted", lambda: not bucket.stored(".lists"))
        db.execute("VACUUM FULL t")
        assert search(db, 3) == nearest(3)
