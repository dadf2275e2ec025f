"""Query nodes evaluate the filters of searches and serve every kind of ranking, and data nodes build every kind of index."""

import pathlib
from collections.abc import Iterator

import numpy as np
import psycopg
import pytest
from harness import metrics, nodes

ROWS, DIM, DATA_NODE = 3_000, 8, 13
DICE = np.random.default_rng(1)
VECTORS = DICE.normal(size=(ROWS, 3, DIM)).round(3)
WORDS = ["red", "green", "blue", "small", "large", "round", "flat"]
COLUMNS = f"""id int PRIMARY KEY, tenant int, note text, meta jsonb, at timestamptz, mood mood,
    v vector({DIM}), s sparsevec(50), tokens vector({DIM})[]"""
INDEXES = [
    "(lower(note))",
    "(shout(note)) WHERE tenant > 1",
    "USING gin (meta)",
    "USING gin (to_tsvector('english', note))",
    "USING bm25 ((note || ' ' || tenant)) WITH (text_config = 'simple')",
    "USING hnsw (v vector_l2_ops)",
    "USING hnsw (v vector_ip_ops) WHERE tenant = 3",
    f"USING hnsw ((v::halfvec({DIM})) halfvec_cosine_ops)",
    f"USING hnsw ((binary_quantize(v)::bit({DIM})) bit_hamming_ops)",
    "USING hnsw (s sparsevec_ip_ops)",
    "USING hnsw (tokens vector_maxsim_ops)",
]
NEAR = f"'{VECTORS[1, 0].tolist()}'"
RANKINGS = {
    "dense": f"v <-> {NEAR}",
    "expression": f"v::halfvec({DIM}) <=> {NEAR}",
    "sparse": "s <#> '{1:1.1,7:2.3,20:0.7}/50'",
    "maxsim": f"tokens @# ARRAY[{NEAR}, '{VECTORS[2, 1].tolist()}']::vector[]",
    "bm25": "(note || ' ' || tenant) <@> 'green 5'",
}
SENT = [
    "tenant = 3",
    "lower(note) = 'row 17 small'",
    "meta @> '{\"k\": 2}' AND id > 100",
    "meta->>'k' IN ('1', '4') OR tenant IS NULL",
    "at::date = '2024-01-03'",
    "id = ANY (ARRAY[0, 5, 500, 1000, 2999])",
    "tenant = (SELECT max(tenant) FROM docs)",
]


def load(db: psycopg.Connection, table: str) -> None:
    with db.cursor().copy(f"COPY {table} FROM STDIN") as copy:
        for id, vectors in enumerate(VECTORS.tolist()):
            sparse = f"{{{id % 10 + 1}:{vectors[0][0] + 9},{id % 37 + 11}:{vectors[0][1] + 9}}}/50"
            searched = [str(vectors[0]), sparse, "{" + ",".join(f'"{it}"' for it in vectors) + "}"]
            moment, mood = f"2024-01-{id % 9 + 1} {id % 24}:00Z", ["calm", "wild"][id % 2]
            plain = [id, id % 6, f"Row {id} {WORDS[id % 7]}", f'{{"k": {id % 5}}}', moment, mood]
            copy.write_row(plain + (searched if id % 500 else [None] * 3))


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[nodes.Cluster]:
    folder = tmp_path_factory.mktemp("searches")
    options = ["--object-store", f"file://{folder}/store", "--memtable-size", "256kB"]
    with nodes.cluster(nodes.binary(), str(folder / "nodes"), 1, options=options) as cluster, cluster.connect() as db:
        cluster.add_stateless("query", 11, 12)
        cluster.add_stateless("data", DATA_NODE)
        db.execute("CREATE TYPE mood AS ENUM ('calm', 'wild')")
        db.execute("CREATE FUNCTION shout(text) RETURNS text LANGUAGE sql IMMUTABLE RETURN upper($1) || '!'")
        db.execute(f"CREATE TABLE docs ({COLUMNS}) WITH (shards = 2)")
        load(db, "docs")
        db.execute("VACUUM docs")
        for index in INDEXES:
            db.execute(f"CREATE INDEX ON docs {index}")
        yield cluster


@pytest.fixture
def db(cluster: nodes.Cluster) -> Iterator[psycopg.Connection]:
    with cluster.connect() as db:
        db.execute("SET quiver.spread_searches = on; SET hnsw.ef_search = 400")
        yield db


def search(condition: str, ranking: str = "dense", table: str = "docs") -> str:
    return f"SELECT id, note, {RANKINGS[ranking]} AS d FROM {table} WHERE {condition} ORDER BY d LIMIT 10"


def plan(db: psycopg.Connection, query: str) -> str:
    return "\n".join(row[0] for row in db.execute(f"EXPLAIN ANALYZE {query}"))


def assert_as_alone(db: psycopg.Connection, query: str) -> list[tuple]:
    db.execute("SET quiver.spread_searches = off")
    expected = db.execute(query).fetchall()
    db.execute("SET quiver.spread_searches = on")
    assert [db.execute(query, prepare=again).fetchall() for again in [False, True, True]] == [expected] * 3, query
    return expected


def log_of(cluster: nodes.Cluster, number: int) -> str:
    return pathlib.Path((cluster.nodes | cluster.stateless)[number].folder, "log").read_text()


@pytest.mark.slow
@pytest.mark.share(2)
@pytest.mark.parametrize("ranking", RANKINGS)
def test_query_nodes_evaluate_filters(cluster: nodes.Cluster, db: psycopg.Connection, ranking: str) -> None:
    assert "query node" in plan(db, search("true", ranking))
    assert_as_alone(db, search("true", ranking))
    for condition in SENT:
        assert assert_as_alone(db, search(condition, ranking))
    assert "bitmap on query nodes" in plan(db, search("tenant = 3 AND id % 50 = 3", ranking))
    assert "WARN" not in log_of(cluster, 11) + log_of(cluster, 12)


def test_a_filter_that_needs_the_catalog_travels_as_a_bitmap(db: psycopg.Connection) -> None:
    query = search("mood::text = 'wild' AND id % 100 = 1")
    assert assert_as_alone(db, query)
    assert "filter: bitmap]" in plan(db, query) and "query node" in plan(db, query)


def test_cached_bitmaps_of_a_node_respect_sessions_deletes_and_clones(db: psycopg.Connection) -> None:
    by_day, days = search("at::date = '2024-01-03' AND id < 90"), []
    for zone in ["UTC", "Asia/Tokyo"]:
        db.execute(f"SET TimeZone = '{zone}'")
        days.append(assert_as_alone(db, by_day))
    assert days[0] != days[1]
    with db.transaction(force_rollback=True):
        db.execute("DELETE FROM docs WHERE id = %s", [days[1][0][0]])
        assert days[1][0] not in assert_as_alone(db, by_day)
    for number in [1, 2]:
        db.execute(f"CREATE TABLE copy{number} CLONE docs")
        db.execute(f"""ALTER TABLE copy{number} ADD extra jsonb DEFAULT '{{"n": {number}}}'""")
    found = [assert_as_alone(db, search("extra->>'n' = '1' AND id < 30", table=f"copy{it}")) for it in [1, 2]]
    assert [len(rows) for rows in found] == [10, 0]


def test_an_index_that_needs_the_catalog_stays_with_the_replicas(cluster: nodes.Cluster) -> None:
    with psycopg.connect(cluster.conninfo(), dbname="postgres", autocommit=True) as db:
        db.execute(f"CREATE TYPE mood AS ENUM ('calm', 'wild'); CREATE TABLE docs ({COLUMNS})")
        load(db, "docs")
        db.execute("VACUUM docs")
        condition = "id <> 'docs'::regclass::oid::int"
        db.execute(f"CREATE INDEX ON docs USING hnsw (v vector_l2_ops) WHERE {condition}")
        db.execute("CREATE INDEX ON docs USING hnsw (s sparsevec_ip_ops); SET quiver.spread_searches = on")
        assert assert_as_alone(db, search(condition))
        assert "query node" in plan(db, search("tenant = 3", "sparse"))
    assert "ERROR" not in "".join(log_of(cluster, number) for number in [1, 11, 12, DATA_NODE])


def test_an_index_may_compare_with_an_array_of_labels(db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE moody (id int, moods mood[], mood mood)")
    db.execute("CREATE UNIQUE INDEX ON moody (id) WHERE moods && ARRAY['calm']::mood[]")
    db.execute("CREATE UNIQUE INDEX ON moody (id) WHERE mood = ANY (ARRAY['calm']::mood[])")
    db.execute("INSERT INTO moody VALUES (1, '{wild}', 'wild'), (1, '{calm}', 'wild'), (1, '{wild}', 'calm')")
    for row in ["'{calm}', 'wild'", "'{wild}', 'calm'"]:
        with pytest.raises(psycopg.errors.UniqueViolation):
            db.execute(f"INSERT INTO moody VALUES (1, {row})")


def test_policies_and_errors_hold_on_query_nodes(cluster: nodes.Cluster, db: psycopg.Connection) -> None:
    with pytest.raises(psycopg.errors.DivisionByZero):
        db.execute(search("1 / (tenant - 2) = 7"))
    assert "WARN" not in log_of(cluster, 11) + log_of(cluster, 12)
    db.execute("CREATE TABLE guarded CLONE docs; CREATE ROLE reader; GRANT SELECT ON guarded TO reader")
    db.execute("ALTER TABLE guarded ENABLE ROW LEVEL SECURITY")
    db.execute("CREATE POLICY own ON guarded USING (tenant = current_setting('app.tenant')::int); SET ROLE reader")
    for tenant in [3, 4]:
        db.execute(f"SET app.tenant = {tenant}")
        found = assert_as_alone(db, search("10 / (tenant - 2) > 0 AND id < 200", table="guarded"))
        assert [id % 6 for id, *_ in found] == [tenant] * 10


@pytest.mark.slow
def test_partitions_are_searched_through_their_own_indexes(db: psycopg.Connection) -> None:
    db.execute(f"CREATE TABLE parts ({COLUMNS}) PARTITION BY HASH (id)")
    for at in range(2):
        db.execute(f"CREATE TABLE part{at} PARTITION OF parts FOR VALUES WITH (MODULUS 2, REMAINDER {at})")
    load(db, "parts")
    db.execute("VACUUM parts")
    for index in [INDEXES[0], INDEXES[5], INDEXES[9]]:
        db.execute(f"CREATE INDEX ON parts {index}")
    for ranking in ["dense", "sparse"]:
        for condition in SENT[:3]:
            assert assert_as_alone(db, search(condition, ranking, "parts"))
        assert "bitmap on query nodes" in plan(db, search(SENT[1], ranking, "parts"))


@pytest.mark.slow
def test_a_data_node_builds_every_kind_of_index(cluster: nodes.Cluster, db: psycopg.Connection) -> None:
    queries = [search(condition, ranking) for ranking in RANKINGS for condition in SENT[:2]]
    queries += [
        "SELECT id FROM docs WHERE shout(note) = 'ROW 17 SMALL!' AND tenant > 1",
        "SELECT count(*) FROM docs WHERE to_tsvector('english', note) @@ to_tsquery('english', 'rounded')",
    ]
    expected = [db.execute(query).fetchall() for query in queries]
    jobs = metrics.of(cluster.stateless[DATA_NODE])["quiver_jobs_total"]
    db.execute("VACUUM FULL docs")
    assert metrics.of(cluster.stateless[DATA_NODE])["quiver_jobs_total"] >= jobs + 2
    assert "did not finish a job" not in log_of(cluster, 1)
    assert [db.execute(query).fetchall() for query in queries] == expected
    assert expected[-2:] == [[(17,)], [(len(range(5, ROWS, 7)),)]]
