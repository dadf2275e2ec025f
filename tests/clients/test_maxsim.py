"""MaxSim over arrays of vectors: the operator and its indexes, against a computation with NumPy."""

import numpy as np
import psycopg
import pytest

ROWS, DIM = 1200, 8


def text(vectors):
    return "{" + ",".join(f'"{vector}"' for vector in vectors.tolist()) + "}"


def document(numbers):
    """Multiples of 1/32 are exact as halfvec, and so are their inner products as real."""
    vectors = numbers.normal(size=(numbers.integers(2, 7), DIM))
    return np.round(32 * vectors / np.linalg.norm(vectors, axis=1, keepdims=True)) / 32


@pytest.fixture
def db(server):
    with psycopg.connect(server.url(), autocommit=True) as connection:
        yield connection
        connection.execute("DROP TABLE IF EXISTS pages")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("item", "method", "options"),
    [("vector", "hnsw", ""), ("halfvec", "hnsw", "WITH (partition_key = tenant)"), ("vector", "ivfflat", "")],
)
def test_an_index_finds_the_nearest_rows(db, item, method, options):
    numbers = np.random.default_rng(1)
    pages = {id: document(numbers) for id in range(ROWS)}
    db.execute(f"CREATE TABLE pages (id int PRIMARY KEY, tenant int, tokens {item}({DIM})[]) {options}")
    with db.cursor().copy("COPY pages FROM STDIN") as copy:
        for id, vectors in pages.items():
            copy.write_row((id, id % 2, text(vectors)))
    db.execute("INSERT INTO pages VALUES (-1, 1, NULL), (-2, 1, '{}'), (-3, 1, '{NULL}')")
    db.execute(f"CREATE INDEX pages_tokens ON pages USING {method} (tokens {item}_maxsim_ops)")
    db.execute("SET ivfflat.probes = 50; SET hnsw.ef_search = 100")
    search = f"SELECT id, tokens @# %s::{item}[] AS d FROM pages WHERE {{}} ORDER BY d LIMIT 10"

    def check(recall):
        for condition, passes in [
            ("true", lambda _: True),
            ("tenant = 1", lambda id: id % 2),
            ("id < 40", (40).__gt__),
        ]:
            found = 0
            for _ in range(4):
                query = document(numbers)[:3]
                exact = {id: -(query @ it.T).max(axis=1).sum() for id, it in pages.items() if passes(id)}
                rows = db.execute(search.format(condition), [text(query)], prepare=True, binary=True).fetchall()
                assert len(rows) == 10
                assert [distance for _, distance in rows] == sorted(exact[id] for id, _ in rows)
                found += sum(distance <= sorted(exact.values())[9] for _, distance in rows)
            assert found >= 40 * recall, condition
        last = db.execute(search.format("id < 0"), [text(query)]).fetchall()
        assert [distance for _, distance in last] == [np.inf, np.inf, None]

    db.execute("VACUUM pages")
    plan = str(db.execute("EXPLAIN " + search.format("true"), [text(pages[0])]).fetchall())
    assert "index=pages_tokens" in plan and "metric=maxsim" in plan
    assert db.execute("SELECT pg_relation_size('pages_tokens') > 0").fetchone() == (True,)
    check(0.8)
    db.execute("DELETE FROM pages WHERE id % 5 = 0")
    pages = {id: vectors for id, vectors in pages.items() if id % 5}
    for id in (1, 2, 3):
        pages[id] = 2 * document(numbers)
        db.execute("UPDATE pages SET tokens = %s WHERE id = %s", [text(pages[id]), id])
    check(0.8)
    db.execute("VACUUM FULL pages")
    check(0.8)
    db.execute("SET enable_indexscan = off")
    check(1)


def test_a_query_without_vectors_returns_rows(db):
    db.execute("""CREATE TABLE pages (tokens vector(2)[]); INSERT INTO pages VALUES ('{"[1,2]"}')""")
    db.execute("CREATE INDEX ON pages USING hnsw (tokens vector_maxsim_ops)")
    for query, distance in [("{}", 0), (None, None), ('{NULL,"[1,1]"}', -3)] * 2:
        assert db.execute("SELECT tokens @# %s FROM pages ORDER BY 1 LIMIT 3", [query]).fetchall() == [(distance,)]
    classes = "SELECT opcname FROM pg_index JOIN pg_opclass c ON c.oid = indclass[0] WHERE indrelid = 'pages'::regclass"
    assert db.execute(classes).fetchall() == [("vector_maxsim_ops",)]


@pytest.mark.parametrize(
    ("statement", "state"),
    [
        ("""SELECT tokens @# '{"[1,2,3]"}' FROM pages""", "22000"),
        ("""SELECT 1 FROM pages ORDER BY tokens @# '{"[1,2,3]","[4]"}' LIMIT 1""", "22000"),
        ("SELECT tokens @# '[1,2]'::vector FROM pages", "42883"),
        ("CREATE INDEX ON pages USING hnsw (loose vector_maxsim_ops)", "22023"),
        ("CREATE INDEX ON pages USING hnsw (tokens halfvec_maxsim_ops)", "42804"),
        ("CREATE INDEX ON pages USING hnsw (tokens vector_ip_ops)", "42804"),
    ],
)
def test_refusals(db, statement, state):
    db.execute("""CREATE TABLE pages (tokens vector(2)[], loose vector[]); INSERT INTO pages VALUES ('{"[1,2]"}')""")
    db.execute("CREATE INDEX ON pages USING hnsw (tokens vector_maxsim_ops)")
    with pytest.raises(psycopg.Error) as raised:
        db.execute(statement)
    assert raised.value.sqlstate == state
