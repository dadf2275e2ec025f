"""`quiver.measure_recall` and the background recheck agree with recall that NumPy computes outside the server."""

import os
import time

import numpy as np
import psycopg
import pytest
from harness import servers, waiting

RANDOM = np.random.default_rng(1)
VECTORS = RANDOM.normal(size=(3000, 24)).astype(np.float32)
QUERIES = RANDOM.normal(size=(6, 24)).astype(np.float32)
IDS = np.arange(len(VECTORS))
FILTERS = {"true": IDS >= 0, "id % 3 > 0": IDS % 3 > 0, "id < 5": IDS < 5}


def text(vector: np.ndarray) -> str:
    return str(vector.tolist())


@pytest.fixture(scope="module")
def loaded():
    """A table with rows in a segment and in memory."""
    with servers.quiver(os.environ["QUIVER_BIN"]) as server, psycopg.connect(server.url(), autocommit=True) as admin:
        admin.execute("CREATE TABLE items (id int PRIMARY KEY, v vector(24))")
        for ids in (IDS[:-50], IDS[-50:]):
            with admin.cursor().copy("COPY items FROM STDIN") as copy:
                copy.write("".join(f"{id}\t{text(VECTORS[id])}\n" for id in ids))
            if ids[0] == 0:
                admin.execute("CREATE INDEX lists ON items USING ivfflat (v vector_l2_ops) WITH (lists = 40)")
                admin.execute(
                    "CREATE INDEX graph ON items USING hnsw (v vector_ip_ops) WITH (m = 4, ef_construction = 8)"
                )
                admin.execute("VACUUM items")
        yield server


@pytest.fixture
def db(loaded):
    with psycopg.connect(loaded.url(), autocommit=True) as connection:
        yield connection


def recall_outside(db, query: np.ndarray, operator: str = "<->", where: str = "true") -> float:
    distances = np.linalg.norm(VECTORS - query, axis=1) if operator == "<->" else -VECTORS @ query
    exact = IDS[FILTERS[where]][np.argsort(distances[FILTERS[where]])[:10]]
    found = db.execute(f"SELECT id FROM items WHERE {where} ORDER BY v {operator} '{text(query)}' LIMIT 10")
    return len(set(exact) & {id for (id,) in found}) / len(exact)


@pytest.mark.slow
@pytest.mark.parametrize("where", FILTERS)
@pytest.mark.parametrize(
    ("index", "operator", "efforts"),
    [("lists", "<->", "probes => '{1,8}'"), ("graph", "<#>", "ef_search => '{10,40}'")],
)
def test_measured_recall_agrees_with_numpy(db, index, operator, efforts, where):
    call = f"SELECT * FROM quiver.measure_recall(%s, filter => %s, queries => %s, {efforts})"
    rows = db.execute(call, [index, where, [text(query) for query in QUERIES]]).fetchall()
    assert len(rows) == 2
    for setting, value, recall, min_recall, mean_ms, exact_ms, searches in rows:
        db.execute(f"SET {setting} = {value}")
        outside = [recall_outside(db, query, operator, where) for query in QUERIES]
        assert (recall, min_recall, searches) == pytest.approx((np.mean(outside), min(outside), len(QUERIES)))
        assert mean_ms > 0 and exact_ms > 0
    assert where != "true" or rows[0][2] < 1, "the comparison needs searches that miss rows"


def test_a_sampled_row_does_not_count_as_its_own_neighbour(db):
    rows = db.execute(
        "SELECT recall, searches FROM quiver.measure_recall('lists', 1, 40, probes => '{1,40}')"
    ).fetchall()
    assert rows[0][0] < 1 and rows[1] == (1, 40)


def test_the_callers_settings_are_kept(db):
    with db.transaction(force_rollback=True):
        db.execute("SET LOCAL ivfflat.probes = 3; SET LOCAL enable_indexscan = off")
        db.execute("CREATE MATERIALIZED VIEW curve AS SELECT * FROM quiver.measure_recall('lists', samples => 1)")
        db.execute("REFRESH MATERIALIZED VIEW curve")
        kept = "SELECT count(*), current_setting('ivfflat.probes'), current_setting('enable_indexscan') FROM curve"
        assert db.execute(kept).fetchone() == (6, "3", "off")


@pytest.mark.slow
def test_all_kinds_of_indexes_with_ties_nulls_and_odd_names(db):
    table = '"a %s\'; table"'
    db.execute(f'CREATE TABLE {table} (k int, "V" vector(2), s sparsevec(2), m vector(2)[]) PARTITION BY HASH (k)')
    for part in range(2):
        db.execute(f"CREATE TABLE part{part} PARTITION OF {table} FOR VALUES WITH (MODULUS 2, REMAINDER {part})")
    for key in [
        '("V" vector_l1_ops) WHERE k > 2',
        '(("V"::halfvec(2)) halfvec_cosine_ops)',
        '((binary_quantize("V")::bit(2)) bit_jaccard_ops)',
        "(s sparsevec_ip_ops)",
        "(m vector_maxsim_ops)",
    ]:
        db.execute(f"CREATE INDEX ON {table} USING hnsw {key}")
    each = """SELECT r.recall FROM quiver.indexes i, quiver.measure_recall(i.indexrelid, 3, 2, 'k > 0 -- all', '{10}') r
              WHERE i.table_name LIKE 'a %'"""
    assert db.execute(each).fetchall() == []
    db.execute(
        f"INSERT INTO {table} SELECT k, v, v, ARRAY[v] FROM (SELECT k, ARRAY[1, k % 2]::vector FROM generate_series(1, 20) k) s (k, v)"
    )
    db.execute(f"INSERT INTO {table} (k) VALUES (30)")
    assert db.execute(each).fetchall() == [(1,)] * 5


@pytest.mark.parametrize(
    ("arguments", "state"),
    [
        ("'absent'", "42P01"),
        ("'items_pkey'", "42809"),
        ("NULL", "22004"),
        ("'graph', 0", "22023"),
        ("'graph', samples => 10001", "22023"),
        ("'graph', ef_search => '{0}'", "22023"),
        ("'graph', probes => '{1}'", "22023"),
        ("'graph', queries => ARRAY['[1]']", "22000"),
        ("'graph', filter => 'absent'", "42703"),
        ("'graph', filter => 'id = $2'", "42P02"),
        ("'graph', filter => 'true); DROP TABLE items; SELECT 1, 2, (3'", "42601"),
    ],
)
def test_invalid_arguments(db, arguments, state):
    with pytest.raises(psycopg.Error) as raised:
        db.execute(f"SELECT * FROM quiver.measure_recall({arguments})")
    assert raised.value.sqlstate == state


@pytest.mark.slow
def test_privileges_policies_and_an_index_that_is_not_used(db):
    db.execute("CREATE TABLE notes AS SELECT * FROM items WHERE id < 20; CREATE ROLE ana")
    db.execute("CREATE INDEX used ON notes USING hnsw (v vector_l2_ops)")
    db.execute("CREATE INDEX unused ON notes USING ivfflat (v vector_l2_ops)")
    with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState):
        db.execute("SELECT * FROM quiver.measure_recall('unused', samples => 1)")
    call = "SELECT searches FROM quiver.measure_recall('used', 2, ef_search => '{10}')"
    for _ in range(3):
        assert db.execute(call, prepare=True).fetchall() == [(20,)]
    db.execute("SET ROLE ana")
    for statement in [call, "SET quiver.recall_cpu_budget = 1"]:
        with pytest.raises(psycopg.errors.InsufficientPrivilege):
            db.execute(statement)
    db.execute("RESET ROLE; GRANT SELECT ON notes TO ana; ALTER TABLE notes ENABLE ROW LEVEL SECURITY")
    db.execute("CREATE POLICY few ON notes USING (id < 4); SET ROLE ana")
    assert db.execute(call).fetchall() == [(4,)]


@pytest.mark.slow
def test_rechecks_agree_with_numpy_and_keep_to_their_budget(db, loaded):
    def rechecked(at_least: int) -> tuple:
        query = "SELECT rechecked_searches, recall FROM quiver.indexes WHERE index_name = 'lists'"
        waiting.until(f"{at_least} rechecks", lambda: db.execute(query).fetchone()[0] >= at_least)
        return db.execute(query).fetchone()

    db.execute("SET quiver.recall_sample_rate = 1; SET quiver.recall_cpu_budget = 1")
    db.execute("SELECT * FROM quiver.measure_recall('lists', samples => 1)")
    assert rechecked(0) == (0, None)
    outside = []
    for where in FILTERS:
        for query in QUERIES[:4]:
            outside.append(recall_outside(db, query, where=where))
            assert rechecked(len(outside)) == pytest.approx((len(outside), np.mean(outside)))
    db.execute(f"CREATE DATABASE same_oids TEMPLATE {db.info.dbname}")
    with psycopg.connect(loaded.url(), dbname="same_oids") as clone:
        assert clone.execute("SELECT max(rechecked_searches) FROM quiver.indexes").fetchone() == (0,)
    # Starting a thread and comparing 3,000 vectors takes at least 50 µs, so this budget allows at most 20 rechecks a second.
    db.execute("SET quiver.recall_cpu_budget = 0.001")
    started = time.monotonic()
    for _ in range(100):
        recall_outside(db, QUERIES[0])
    assert 1 <= rechecked(len(outside) + 1)[0] - len(outside) <= 1 + 20 * (time.monotonic() - started)
