"""Indexes are built within the memory limit, and the codes that a repeated filter caches change no answer."""

import os

import numpy as np
import psycopg
import pytest
from harness import servers


@pytest.fixture(scope="module")
def db(tmp_path_factory):
    if "QUIVER_BIN" not in os.environ:
        pytest.skip("it needs a server of its own")
    folder, options = str(tmp_path_factory.mktemp("index-memory")), ["--memory-limit", "64MB"]
    with servers.quiver(os.environ["QUIVER_BIN"], folder, options=options) as server:
        servers.create_extension(server)
        with psycopg.connect(server.url(), autocommit=True) as connection:
            yield connection


def one_segment(db, kind, value, rows):
    db.execute(f"DROP TABLE IF EXISTS t; CREATE TABLE t (id int, x {kind}) WITH (shards = 1)")
    db.execute(f"INSERT INTO t SELECT n, {value} FROM generate_series(1, {rows}) n")
    db.execute("VACUUM FULL t")


SEGMENTS = "SELECT count(*), sum(live_rows) FROM quiver.segments WHERE table_name = 't'"


@pytest.mark.long
def test_a_segment_is_split_for_a_sparse_index_whose_entries_exceed_the_limit(db):
    usual = "{" + ",".join(f"{at}:1" for at in range(1, 61)) + "}/100"
    one_segment(db, "sparsevec(100)", f"CASE n WHEN 7 THEN '{{99:1}}/100'::sparsevec ELSE '{usual}' END", 60_000)
    db.execute("CREATE INDEX ON t USING hnsw (x sparsevec_ip_ops)")
    assert db.execute(SEGMENTS).fetchone() == (4, 60_000)
    assert db.execute("SELECT id FROM t ORDER BY x <#> '{99:1}/100' LIMIT 1").fetchall() == [(7,)]


LONG_SPARSE = "{" + ",".join(f"{at}:1" for at in range(1, 901)) + "}/1000"
TOKENS = "ARRAY(SELECT ARRAY[sin(n + i), cos(n * i), sin(n - 2.5 * i)]::vector FROM generate_series(1, 500) i)"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "value", "best", "rows", "index", "operator"),
    [
        ("sparsevec(1000)", f"'{LONG_SPARSE}'", "'{999:1}/1000'::sparsevec", 4_500, "sparsevec_ip_ops", "<#>"),
        pytest.param(
            "vector(3)[]", TOKENS, "ARRAY['[9,9,9]']::vector[]", 600, "vector_maxsim_ops", "@#", marks=pytest.mark.long
        ),
    ],
    ids=["sparse", "maxsim"],
)
def test_a_few_long_rows_are_split_by_their_bytes_and_stay_split(db, kind, value, best, rows, index, operator):
    one_segment(db, kind, f"CASE n WHEN 7 THEN {best} ELSE {value} END", rows)
    for statement in (f"CREATE INDEX ON t USING hnsw (x {index})", "VACUUM t", "VACUUM FULL t"):
        db.execute(statement)
        segments, live_rows = db.execute(SEGMENTS).fetchone()
        assert (3 <= segments <= 8, live_rows) == (True, rows)
        assert db.execute(f"SELECT id FROM t ORDER BY x {operator} {best} LIMIT 1").fetchall() == [(7,)]


@pytest.mark.long
@pytest.mark.parametrize(
    ("kind", "value", "condition"),
    [
        ("int[]", "ARRAY(SELECT generate_series(n, n + 999))", "x @> '{4999, 4001}'"),
        (
            "tsvector",
            "(SELECT string_agg('w' || n || 'x' || i || ':1 all' || n + i || ':2,3', ' ') FROM generate_series(0, 99) i)::tsvector",
            "x @@ 'w4000x7:* & all4099 | w4001x0 <-> all4050'",
        ),
    ],
    ids=["items", "lexemes"],
)
def test_a_gin_index_whose_entries_exceed_the_limit_is_built_in_runs(db, kind, value, condition):
    one_segment(db, kind, value, 6_000)
    db.execute("CREATE INDEX by_items ON t USING gin (x)")
    search = f"SELECT id FROM t WHERE {condition} ORDER BY id"
    for _ in ("built from the segment", "built while the segment is rewritten"):
        assert db.execute(SEGMENTS).fetchone() == (1, 6_000)
        assert "by_items" in str(db.execute(f"EXPLAIN {search}").fetchall())
        assert db.execute(search).fetchall() == [(4000,), (4001,)]
        db.execute("VACUUM FULL t")


@pytest.mark.long
def test_a_piece_that_gets_all_long_rows_is_split_again(db):
    value = f"CASE WHEN n <= 4000 THEN '{LONG_SPARSE}' ELSE ('{{999:' || n || '}}/1000')::sparsevec END"
    one_segment(db, "sparsevec(1000)", value, 16_000)
    for statement in ("CREATE INDEX ON t USING hnsw (x sparsevec_ip_ops)", "VACUUM FULL t"):
        db.execute(statement)
        assert db.execute("SELECT id FROM t ORDER BY x <#> '{999:1}/1000' LIMIT 1").fetchall() == [(16_000,)]


@pytest.mark.slow
def test_an_ivfflat_build_fits_its_sample_and_batches_to_the_limit(db):
    one_segment(db, "vector(1536)", "array_fill(n::real, ARRAY[1536])::vector", 4_000)
    db.execute("CREATE INDEX ON t USING ivfflat (x vector_l2_ops) WITH (lists = 10)")
    assert db.execute(f"SELECT id FROM t ORDER BY x <-> '{[7] * 1536}' LIMIT 1").fetchall() == [(7,)]


@pytest.mark.slow
def test_a_repeated_selective_filter_follows_deletes_and_a_new_index(db):
    random = np.random.default_rng(1)
    rows = (random.standard_normal((12_000, 12)) @ random.standard_normal((12, 256))).astype(">f4")
    db.execute("CREATE TABLE docs (id int, tenant int, v vector(256)) WITH (shards = 1)")
    with db.cursor().copy("COPY docs FROM STDIN (FORMAT binary)") as copy:
        copy.set_types(["int4", "int4", "bytea"])
        for id, row in enumerate(rows):
            copy.write_row((id, id % 10, b"\1\0\0\0" + row.tobytes()))
    db.execute("VACUUM FULL docs")
    db.execute("CREATE INDEX near ON docs USING hnsw (v vector_l2_ops)")

    def check(ids):
        for query in rows[:12]:
            search = f"SELECT id FROM docs WHERE tenant = 3 ORDER BY v <-> '{query.tolist()}' LIMIT 5"
            nearest = ids[np.argsort(np.linalg.norm(rows[ids] - query, axis=1))[:5]]
            assert [id for (id,) in db.execute(search)] == nearest.tolist()
        assert "scan of codes" in str(db.execute(f"EXPLAIN ANALYZE {search}").fetchall())

    ids = np.arange(3, len(rows), 10)
    check(ids)
    db.execute("DELETE FROM docs WHERE id % 70 = 3")
    check(ids[ids % 70 != 3])
    db.execute("DROP INDEX near")
    db.execute("CREATE INDEX near ON docs USING hnsw (v vector_l2_ops) WITH (m = 20)")
    check(ids[ids % 70 != 3])
