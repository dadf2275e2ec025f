"""BM25 scores equal those of the package bm25s, wherever the rows are stored and whatever has been deleted."""

from collections.abc import Iterator

import psycopg
import pytest
from harness import bm25

INDEX = "CREATE INDEX words ON docs USING bm25 (body) WITH (text_config = 'simple')"


@pytest.fixture
def db(server) -> Iterator[psycopg.Connection]:
    with psycopg.connect(server.url(), autocommit=True) as connection:
        if not connection.execute("SELECT current_setting('quiver.spread_searches', true)").fetchone()[0]:
            pytest.skip("the server is not Quiver")
        yield connection


def index_size(db: psycopg.Connection) -> int:
    return db.execute("SELECT pg_relation_size('words')").fetchone()[0]


@pytest.mark.slow
@pytest.mark.parametrize("options", ["shards = 1", "shards = 2, partition_key = tenant"])
def test_scores_follow_writes_and_do_not_change_with_merges(db: psycopg.Connection, options: str) -> None:
    db.execute("CREATE SEQUENCE tenants MINVALUE 0 MAXVALUE 5 CYCLE")
    db.execute(f"CREATE TABLE docs (id int, tenant int DEFAULT nextval('tenants'), body text) WITH ({options})")
    db.execute(INDEX)
    bm25.load(db, range(300))
    bm25.check(db)
    # The chunks that were just searched are joined with new ones.
    for first in range(300, 3000, 300):
        bm25.load(db, range(first, first + 300))
        db.execute(bm25.search(bm25.WORDS[0]))
    in_memory = bm25.check(db)
    db.execute("VACUUM docs")
    assert bm25.check(db) == in_memory
    assert index_size(db) > 20_000
    for change in [
        "DELETE FROM docs WHERE id % 13 = 1",
        "DELETE FROM docs WHERE id = 5",
        "UPDATE docs SET body = CASE WHEN id % 2 = 0 THEN coalesce(body, '') || ' baka' END WHERE id % 29 = 0",
    ]:
        db.execute(change)
        bm25.check(db)
    bm25.load(db, range(3000, 6000))
    before = bm25.check(db)
    for maintenance in ["VACUUM docs", "REINDEX INDEX words"]:
        db.execute(maintenance)
        assert bm25.check(db) == before, maintenance


def test_a_score_has_the_same_bits_with_and_without_a_search(db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE docs (id int PRIMARY KEY, body varchar(500))")
    bm25.load(db, range(2000))
    db.execute("CREATE INDEX words ON docs USING bm25 (body) WITH (text_config = 'simple', k1 = 2.3, b = 0.1)")
    assert index_size(db) > 20_000, "CREATE INDEX waits for the file"
    bm25.check(db, k1=2.3, b=0.1)
    for query in bm25.QUERIES:
        computed = dict(db.execute(f"SELECT id, body <@> '{query}' FROM docs").fetchall())
        assert dict(db.execute(bm25.search(query, k=2000)).fetchall()) == computed
    db.execute("ALTER INDEX words SET (k1 = 0.5, b = 1)")
    bm25.check(db, k1=0.5, b=1)


def test_a_transaction_counts_its_own_writes_and_keeps_its_snapshot(db: psycopg.Connection, server) -> None:
    db.execute("CREATE TABLE docs (id int PRIMARY KEY, body text)")
    bm25.load(db, range(2000))
    db.execute("VACUUM docs")
    with db.transaction():
        # The segment has no file yet.
        db.execute(INDEX)
        committed = bm25.check(db)
    with psycopg.connect(server.url()) as other:
        other.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
        assert bm25.check(other) == committed
        with db.transaction():
            db.execute("DELETE FROM docs WHERE id % 7 = 0")
            bm25.load(db, range(2000, 2200))
            changed = bm25.check(db)
        assert changed != committed
        assert bm25.check(other) == committed
        assert bm25.check(db) == changed


def test_expired_rows_do_not_count(db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE docs (id int PRIMARY KEY, body text, until timestamptz)")
    bm25.load(db, range(2000))
    db.execute("UPDATE docs SET until = now() - interval '1 hour' WHERE id % 5 = 0")
    db.execute(INDEX)
    before = bm25.check(db)
    db.execute("ALTER TABLE docs SET (ttl_expiration_expression = until)")
    assert bm25.check(db) != before


def test_statistics_are_those_of_all_partitions(db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE docs (id int, body text) PARTITION BY RANGE (id)")
    db.execute("CREATE TABLE low PARTITION OF docs FOR VALUES FROM (0) TO (1500)")
    bm25.load(db, range(1500))
    db.execute(INDEX)
    db.execute("CREATE TABLE high (body text, id int)")
    bm25.load(db, range(1500, 3000), "high")
    db.execute("ALTER TABLE docs ATTACH PARTITION high FOR VALUES FROM (1500) TO (3000)")
    bm25.check(db)
    db.execute("DROP TABLE low")
    bm25.check(db)


@pytest.mark.slow(share=2)
@pytest.mark.parametrize(("key", "condition"), [("(body || ' baka')", "true"), ("items", "true"), ("body", "id > 700")])
def test_expressions_arrays_and_partial_indexes(db: psycopg.Connection, key: str, condition: str) -> None:
    items = "items text[] GENERATED ALWAYS AS (string_to_array(body, ' ', 'baka')) STORED"
    db.execute(f"CREATE TABLE docs (id int PRIMARY KEY, body text, {items})")
    bm25.load(db, range(2000))
    where = "" if condition == "true" else f"WHERE {condition}"
    db.execute(f"CREATE INDEX ON docs USING bm25 ({key}) WITH (text_config = 'simple') {where}")
    bm25.load(db, range(2000, 2200))
    db.execute("DELETE FROM docs WHERE id % 17 = 0")
    bm25.check(db, key=key, indexed=condition)


def ids(db: psycopg.Connection, query: str) -> list:
    return [row[0] for row in db.execute(query)]


@pytest.fixture
def small(db: psycopg.Connection) -> psycopg.Connection:
    db.execute("CREATE TABLE docs (id int, body text, v vector(1))")
    db.execute("CREATE INDEX words ON docs USING bm25 (body) WITH (text_config = 'simple')")
    db.execute("CREATE INDEX near ON docs USING hnsw (v vector_l2_ops)")
    db.execute("INSERT INTO docs VALUES (1, '我的猫喜欢吃鱼', '[1]'), (2, '책을 읽다', '[2]'), (3, 'cat 喜', '[3]')")
    return db


@pytest.mark.parametrize(("words", "expected"), [("猫", [1]), ("책", [2]), ("喜欢", [1]), ("喜", [1, 3])])
def test_cjk_words_of_one_and_of_several_characters(small, words, expected):
    assert ids(small, f"SELECT id FROM docs WHERE body <@> '{words}' < 0 ORDER BY id") == expected


@pytest.mark.parametrize(
    ("query", "index", "expected"),
    [
        ("SELECT id FROM docs WHERE body <@> 'cat' < 0 LIMIT 2", "words", [3]),
        ("SELECT id, rank() OVER (ORDER BY body <@> 'cat') r FROM docs ORDER BY r, id DESC LIMIT 2", "words", [3, 2]),
        ("SELECT id, row_number() OVER (ORDER BY v <-> '[0]') r FROM docs ORDER BY r LIMIT 2", "near", [1, 2]),
    ],
)
def test_a_limit_reaches_the_index(small, query, index, expected):
    assert f"index={index}" in str(ids(small, f"EXPLAIN {query}"))
    assert ids(small, query) == expected


def test_rrf_knows_a_score_wherever_it_is_computed(small):
    for query in [
        "SELECT rrf(body <@> 'cat', v <-> NULL::vector, k => 1) FROM docs",
        "SELECT rrf(s, k => 1) FROM (SELECT body <@> 'cat' AS s FROM docs) scored",
        "SELECT rrf(min(body <@> 'cat'), k => 1) FROM docs GROUP BY id",
    ]:
        assert ids(small, f"{query} ORDER BY 1 LIMIT 3") == [-0.5, 0, 0], query


@pytest.mark.slow
def test_a_deep_expression_fits_the_stacks_of_other_threads(small):
    deep = "body" + " || body" * 950
    assert ids(small, f"SELECT id FROM docs WHERE {deep} <> '' ORDER BY rrf(body <@> 'cat', v <-> '[9]') LIMIT 1") == [
        3
    ]


def test_a_restricted_role_cannot_score_a_text_of_its_own(small):
    with small.transaction(force_rollback=True):
        small.execute("CREATE ROLE scorer; GRANT SELECT ON docs TO scorer; ALTER TABLE docs ENABLE ROW LEVEL SECURITY")
        small.execute("CREATE POLICY own ON docs USING (id = 1); SET ROLE scorer")
        assert ids(small, "SELECT body <@> to_bm25query('cat', 'words') FROM docs") == [0]
        with pytest.raises(psycopg.errors.InsufficientPrivilege):
            small.execute("SELECT (body || ' cat') <@> to_bm25query('cat', 'words') FROM docs")


@pytest.mark.parametrize("statement", ["ALTER TABLE docs ADD CHECK ({})", "CREATE POLICY p ON docs USING ({})"])
def test_a_condition_on_new_rows_has_no_scores(small, statement):
    with pytest.raises(psycopg.errors.FeatureNotSupported):
        small.execute(statement.format("body <@> 'cat' <= 0"))


@pytest.mark.parametrize(
    "query",
    [
        "SELECT id FROM docs LEFT JOIN generate_series(1, 2) id USING (id) ORDER BY rrf(body <@> 'cat', v <-> '[0]')",
        """WITH a AS (SELECT id, rank() OVER (ORDER BY body <@> 'cat') r FROM docs ORDER BY body <@> 'cat' LIMIT 1),
                b AS (SELECT id, row_number() OVER (ORDER BY v <-> '[0]') r FROM docs LIMIT 20)
           SELECT id FROM a FULL JOIN b USING (id)
           ORDER BY coalesce(1.0 / (60 + a.r), 0) + coalesce(1.0 / (60 + b.r), 0) DESC""",
    ],
)
def test_a_fusion_with_a_join_uses_both_indexes(small, query):
    plan = str(ids(small, f"EXPLAIN {query} LIMIT 2"))
    assert "index=words" in plan and "index=near" in plan
    assert ids(small, f"{query} LIMIT 2") == [3, 1]
