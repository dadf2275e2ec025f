"""Searches by `<@>` and `rrf` give the answers of a sort, in every shape of query, on first and later executions."""

import random
from collections.abc import Iterator

import psycopg
import pytest
from harness import bm25
from psycopg import errors

ROWS = 1500
TABLES = {
    "sharded": "CREATE TABLE docs ({columns}) WITH (shards = 2)",
    "partitioned": """CREATE TABLE docs ({columns}) PARTITION BY LIST (tenant);
        CREATE TABLE docs_0 PARTITION OF docs FOR VALUES IN (0, 1);
        CREATE TABLE docs_2 PARTITION OF docs FOR VALUES IN (2);
        CREATE TABLE docs_3 (terms sparsevec(9), v vector(4), body text, tenant int, id int);
        ALTER TABLE docs ATTACH PARTITION docs_3 DEFAULT""",
}
# A frequent word, several words, a word that few texts have, and one that none has.
QUERIES = [bm25.WORDS[0], f"{bm25.WORDS[5]} {bm25.WORDS[90]}", bm25.WORDS[-1], "absent"]
# The FROM and WHERE clauses, and the rows that they keep.
SOURCES = {
    "docs": lambda id: True,
    "docs WHERE tenant = 2": lambda id: id % 5 == 2,
    "docs WHERE id %% 211 = 0": lambda id: id % 211 == 0,
    "docs WHERE tenant IN (SELECT tenant FROM tenants WHERE active)": lambda id: id % 5 in (1, 3),
    "docs JOIN tenants USING (tenant) WHERE active": lambda id: id % 5 in (1, 3),
}
WORDS, DENSE, SPARSE = "body <@> %(words)s", "v <-> %(vector)s::vector", "terms <#> %(terms)s::sparsevec"


def vector(seed: int) -> str:
    source = random.Random(seed)
    return str([source.randrange(-999, 999) for _ in range(4)])


def terms(seed: int) -> str:
    source = random.Random(seed)
    return f"{{1:{source.randrange(1, 99999)},{source.randrange(2, 10)}:{source.randrange(1, 99)}}}/9"


def load(db: psycopg.Connection, ids: range) -> None:
    with db.cursor().copy("COPY docs (id, tenant, body, v, terms) FROM STDIN") as copy:
        for id in ids:
            copy.write_row((id, id % 5, bm25.text(id), vector(id) if id % 37 else None, terms(id)))


def create(db: psycopg.Connection, table: str = "sharded") -> None:
    """Most rows are in segments, and the others in memory."""
    db.execute(
        TABLES[table].format(columns="id int, tenant int, body text, v vector(4), terms sparsevec(9)"), prepare=False
    )
    db.execute("CREATE TABLE tenants (tenant int PRIMARY KEY, active bool)")
    db.execute("INSERT INTO tenants SELECT n, n % 2 = 1 FROM generate_series(0, 4) n")
    load(db, range(ROWS - 200))
    db.execute("CREATE INDEX words ON docs USING bm25 (body) WITH (text_config = 'simple')")
    db.execute("CREATE INDEX dense ON docs USING hnsw (v vector_l2_ops)")
    db.execute("CREATE INDEX sparse ON docs USING hnsw (terms sparsevec_ip_ops)")
    db.execute("VACUUM docs")
    load(db, range(ROWS - 200, ROWS))


@pytest.fixture
def db(server) -> Iterator[psycopg.Connection]:
    with psycopg.connect(server.url(), autocommit=True, prepare_threshold=0) as connection:
        if not connection.execute("SELECT current_setting('quiver.spread_searches', true)").fetchone()[0]:
            pytest.skip("the server is not Quiver")
        # With this effort, a graph of so few rows finds the exact neighbours.
        connection.execute("SET hnsw.ef_search = 1000")
        yield connection


def parameters(number: int) -> dict[str, str]:
    return {"words": QUERIES[number], "vector": vector(-number - 1), "terms": terms(-number - 1)}


def values(db: psycopg.Connection, key: str, given: dict[str, str]) -> dict[int, float | None]:
    """The key of each row, computed without a search."""
    return dict(db.execute(f"SELECT id, {key} FROM docs", given).fetchall())


def in_order(scores: dict[int, float | None]) -> list[tuple[int, float | None]]:
    return sorted(scores.items(), key=lambda row: (row[1] is None, row[1] or 0, row[0]))


def fused(keys: list[dict[int, float | None]], weights: list[float], k: float, depth: int) -> dict[int, float | None]:
    """The value of rrf for each row. The first key is a BM25 score."""
    scores = dict.fromkeys(keys[0], 0.0)
    for number, (key, weight) in enumerate(zip(keys, weights, strict=True)):
        ranked = [(id, value) for id, value in in_order(key) if value is not None and (number > 0 or value < 0)]
        rank = 0
        for at, (id, value) in enumerate(ranked):
            rank = rank if at > 0 and value == ranked[at - 1][1] else at + 1
            if rank <= depth:
                scores[id] -= weight / (k + rank)
    return dict(scores)


def check(db: psycopg.Connection, query: str, given: dict[str, str], scores: dict[int, float | None]) -> None:
    """Checks the first rows of a query whose columns are `id` and `score`, with and without a second sort key."""
    expected = in_order(scores)[:12]
    assert db.execute(f"{query} ORDER BY score, id LIMIT 12", given).fetchall() == expected, (query, given)
    found = db.execute(f"{query} ORDER BY score LIMIT 12", given).fetchall()
    assert [score for _, score in found] == [score for _, score in expected], (query, given)
    assert found == [(id, scores[id]) for id in dict(found)], (query, given)


@pytest.mark.slow
@pytest.mark.share(2)
@pytest.mark.parametrize("table", TABLES)
def test_searches_equal_sorts(db: psycopg.Connection, table: str) -> None:
    create(db, table)
    for number in range(len(QUERIES)):
        given = parameters(number)
        keys = [values(db, key, given) for key in (WORDS, DENSE, SPARSE, "-id::float8")]
        for source, keeps in SOURCES.items():
            words, dense, sparse, newest = [{id: it for id, it in key.items() if keeps(id)} for key in keys]
            for score, expected in {
                WORDS: words,
                f"rrf({WORDS})": fused([words], [1], 60, 40),
                f"rrf({WORDS}, {DENSE})": fused([words, dense], [1, 1], 60, 40),
                f"rrf({WORDS}, {DENSE}, {SPARSE}, weights => '{{2,1,0.5}}', k => 3, depth => 3)": fused(
                    [words, dense, sparse], [2, 1, 0.5], 3, 3
                ),
                f"rrf({WORDS}, -id)": fused([words, newest], [1, 1], 60, 40),
            }.items():
                check(db, f"SELECT id, {score} AS score FROM {source}", given, expected)


def test_all_rows_come_in_order_when_few_match(db: psycopg.Connection) -> None:
    create(db)
    given = parameters(2)
    expected = in_order(values(db, WORDS, given))
    nulls = [(id, None) for id, score in expected if score is None]
    for setting in ["on", "off"]:
        db.execute(f"SET enable_indexscan = {setting}")
        for order, rows in {
            "score, id": expected,
            "score NULLS FIRST, id": nulls + expected[: -len(nulls)],
            f"-({WORDS}) DESC, id": nulls + expected[: -len(nulls)],
        }.items():
            for limit in [5, 60, 5000]:
                query = f"SELECT id, {WORDS} AS score FROM docs ORDER BY {order} LIMIT {limit}"
                assert db.execute(query, given).fetchall() == rows[:limit], query


def test_cached_plans_see_new_statistics(db: psycopg.Connection) -> None:
    create(db)
    given = parameters(0)
    for round in range(4):
        scores = values(db, WORDS, given)
        check(db, f"SELECT id, {WORDS} AS score FROM docs", given, scores)
        count = f"SELECT count(*) FROM docs WHERE id < 1000 AND (tenant = 9 OR {WORDS} < -0.9)"
        wanted = sum(id < 1000 and (score or 0) < -0.9 for id, score in scores.items())
        assert db.execute(count, given).fetchone() == (wanted,)
        # No row of a segment changes, but the word becomes rarer.
        db.execute("INSERT INTO docs (id, body) SELECT n, 'other words' FROM generate_series(%s::int, %s::int) n",
                   [10_000 + 500 * round, 10_499 + 500 * round])  # fmt: skip


def test_options_and_limits_may_be_parameters(db: psycopg.Connection) -> None:
    create(db)
    given = parameters(1)
    keys = [values(db, key, given) for key in (WORDS, DENSE)]
    score = f"rrf({WORDS}, {DENSE}, weights => ARRAY[%(weight)s, 1], k => %(k)s, depth => %(depth)s)"
    query = f"SELECT id, {score} AS score FROM docs ORDER BY score, id LIMIT %(limit)s OFFSET %(offset)s"
    for weight, k, depth, limit, offset in [(1, 60, 5, 8, 0), (3, 1, 70, 8, 0), (0, 9, 20, 30, 2), (1, 2, None, 90, 0)]:
        options = {"weight": weight, "k": k, "depth": depth, "limit": limit, "offset": offset}
        expected = in_order(fused(keys, [weight, 1], k, depth or limit))[offset : offset + limit]
        for _ in range(2):
            assert db.execute(query, given | options).fetchall() == expected, options


def test_a_lateral_join_searches_for_each_row(db: psycopg.Connection) -> None:
    create(db)
    db.execute("CREATE TABLE questions (number int, words text, vector vector(4))")
    expected = {"body <@> q.words": [], "rrf(body <@> q.words, v <-> q.vector)": []}
    for number in range(len(QUERIES)):
        given = parameters(number)
        db.execute("INSERT INTO questions VALUES (%s, %s, %s)", [number, given["words"], given["vector"]])
        keys = [values(db, key, given) for key in (WORDS, DENSE)]
        for rows, scores in zip(expected.values(), [keys[0], fused(keys, [1, 1], 60, 40)], strict=True):
            rows += [(number, *row) for row in in_order(scores)[:3]]
    for score, rows in expected.items():
        search = f"SELECT id, {score} AS score FROM docs ORDER BY score, id LIMIT 3"
        for _ in range(3):
            query = f"SELECT number, id, score FROM questions q, LATERAL ({search}) s ORDER BY 1, 3, 2"
            assert db.execute(query).fetchall() == rows, score


@pytest.fixture
def reader(db: psycopg.Connection) -> Iterator[None]:
    db.execute("CREATE ROLE hybrid_reader")
    yield
    db.execute("RESET ROLE")
    db.execute("DROP OWNED BY hybrid_reader")
    db.execute("DROP ROLE hybrid_reader")


@pytest.mark.slow(share=2)
@pytest.mark.usefixtures("reader")
@pytest.mark.parametrize(
    "policy", ["= current_setting('app.tenant')::int", "IN (SELECT current_setting('app.tenant')::int)"]
)
def test_policies_hide_rows_and_cost_none(db: psycopg.Connection, policy: str) -> None:
    create(db)
    given = parameters(1)
    keys = [values(db, key, given) for key in (WORDS, DENSE)]
    db.execute("ALTER TABLE docs ENABLE ROW LEVEL SECURITY")
    db.execute(f"CREATE POLICY own ON docs USING (tenant {policy})")
    db.execute("GRANT SELECT ON docs TO hybrid_reader")
    db.execute("SET ROLE hybrid_reader")
    for tenant in [1, 2, 4]:
        db.execute(f"SET app.tenant = {tenant}")
        words, dense = [{id: it for id, it in key.items() if id % 5 == tenant} for key in keys]
        matches = {id: score for id, score in words.items() if score}
        check(db, f"SELECT id, {WORDS} AS score FROM docs", given, words)
        check(db, f"SELECT id, {WORDS} AS score FROM docs WHERE {WORDS} < 0", given, matches)
        check(db, f"SELECT id, rrf({WORDS}, {DENSE}) AS score FROM docs", given, fused([words, dense], [1, 1], 60, 40))


@pytest.mark.usefixtures("reader")
def test_naming_an_index_needs_select_on_its_columns(db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE docs (id int, body text)")
    db.execute("INSERT INTO docs VALUES (1, 'secret'), (2, 'other')")
    db.execute("CREATE INDEX words ON docs USING bm25 (body) WITH (text_config = 'simple')")
    db.execute("CREATE VIEW score AS SELECT 'secret' <@> to_bm25query('secret', 'words') AS score")
    db.execute("GRANT SELECT (id) ON docs TO hybrid_reader")
    db.execute("GRANT SELECT ON score TO hybrid_reader")
    probe = "SELECT 'secret' <@> %s::bm25query", ["words:secret"]
    # The plan is cached before the role changes.
    (score,) = {db.execute(*probe).fetchone() for _ in range(3)}
    db.execute("SET ROLE hybrid_reader")
    with pytest.raises(errors.InsufficientPrivilege):
        db.execute(*probe)
    assert db.execute("SELECT score FROM score").fetchone() == score, "a view reads as its owner"
    db.execute("RESET ROLE")
    db.execute("GRANT SELECT (body) ON docs TO hybrid_reader")
    db.execute("SET ROLE hybrid_reader")
    assert db.execute(*probe).fetchone() == score


def ranks_of_all_rows(db: psycopg.Connection, keys: str, source: str, given: dict[str, str]) -> list:
    """The first page of a fusion whose window has seen every row."""
    ranked = f"SELECT id, rrf({keys}, depth => 40) AS score FROM {source}"
    return sorted(db.execute(ranked, given).fetchall(), key=lambda row: (row[1], row[0]))[:10]


def test_a_stable_function_filters_the_searches_of_a_fusion(db: psycopg.Connection) -> None:
    create(db)
    body = "BEGIN RETURN EXISTS (SELECT FROM tenants WHERE tenant = $1 AND active); END"
    db.execute(f"CREATE FUNCTION may_read(int) RETURNS bool LANGUAGE plpgsql STABLE AS '{body}'", prepare=False)
    keys, source = f"{WORDS}, {DENSE}", "docs WHERE may_read(tenant)"
    query = f"SELECT id, rrf({keys}) AS score FROM {source} ORDER BY score, id LIMIT 10"
    for given in map(parameters, range(len(QUERIES))):
        assert db.execute(query, given).fetchall() == ranks_of_all_rows(db, keys, source, given)
    plan = str(db.execute(f"EXPLAIN {query}", parameters(0)).fetchall())
    assert "index=words" in plan
    assert "index=dense" in plan
    db.execute("DROP FUNCTION may_read")


@pytest.mark.slow
def test_an_ordered_index_serves_a_key_of_a_fusion(db: psycopg.Connection) -> None:
    create(db)
    db.execute("ALTER TABLE docs ADD votes int, ADD at timestamptz, ADD weight float8")
    db.execute("""UPDATE docs SET votes = nullif(id * 7 % 101, 100), at = timestamptz '2020-01-01' + id / 3 * interval '1 h',
        weight = CASE WHEN id % 9 = 0 THEN 'NaN' ELSE id::float8 END""")
    for column in ("votes", "at", "weight"):
        db.execute(f"CREATE INDEX by_{column} ON docs ({column})")
    db.execute("VACUUM docs")
    db.execute("UPDATE docs SET votes = 99 WHERE id < 3")
    indexes = {
        "-votes": "votes",
        "now() - at": "at",
        "-extract(epoch FROM at)": "at",
        "weight": "weight",
        "-weight": "",
    }
    for key, index in indexes.items():
        keys = f"{WORDS}, {DENSE}, {key}"
        query = f"SELECT id, rrf({keys}) AS score FROM docs ORDER BY score, id LIMIT 10"
        for given in map(parameters, range(len(QUERIES))):
            assert db.execute(query, given).fetchall() == ranks_of_all_rows(db, keys, "docs", given), key
        assert (f"by_{index}" in str(db.execute(f"EXPLAIN {query}", parameters(0)).fetchall())) == bool(index), key
