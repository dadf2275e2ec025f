"""Large updates of tables with vectors bypass the log, and their rows keep their places in the graph."""

import numpy as np
import psycopg
import pytest
from harness import nodes, recall, runs, vector_shapes

ROWS, DIM = 3_000, runs.sized(512, 1536)


def loaded(db: psycopg.Connection) -> recall.Table:
    random = np.random.default_rng(runs.SEED)
    vectors = vector_shapes.unit(random.standard_normal((ROWS + 30, 16)) @ random.standard_normal((16, DIM)))
    vectors = vectors.astype(np.float32)
    db.execute("CREATE EXTENSION IF NOT EXISTS vector")
    table = recall.Table(db, vectors[:ROWS], vectors[ROWS:], "cosine")
    table.load_fresh()
    db.execute("ALTER TABLE recall ADD PRIMARY KEY (id), ADD n int NOT NULL DEFAULT 0")
    return table


def totals(db: psycopg.Connection, table: str = "recall") -> tuple:
    return db.execute(f"SELECT count(*), sum(n), sum(id * (v::real[])[1]::numeric) FROM {table}").fetchone()


@pytest.mark.slow
def test_unchanged_vectors_stay_out_of_the_log_and_recall_holds(tmp_path):
    with nodes.cluster(nodes.binary(), tmp_path, 1) as cluster, cluster.connect(1) as db:
        table, rounds = loaded(db), runs.sized(2, 10)
        (*_, checksum), fresh, before = totals(db), table.recall(), nodes.logged_bytes(tmp_path)
        merge = "MERGE INTO recall USING generate_series(0, 9999) g ON id = g WHEN MATCHED THEN UPDATE SET n = n + 1"
        for turn in range(rounds):
            db.execute(merge if turn % 2 else "UPDATE recall SET n = n + 1")
            db.execute("VACUUM recall")
        assert nodes.logged_bytes(tmp_path) - before < rounds * table.rows.nbytes / 20
        assert totals(db) == (ROWS, rounds * ROWS, checksum)
        assert table.recall() >= fresh - 0.01


@pytest.mark.slow
def test_a_large_update_is_atomic_and_survives_the_loss_of_its_leader(tmp_path):
    with nodes.cluster(nodes.binary(), tmp_path, 3) as cluster:
        with cluster.connect(2) as db:
            db.execute("ALTER DATABASE quiver SET quiver.history_retention = '1h'")
            loaded(db)
            db.execute(f"ALTER TABLE recall ADD CHECK (n < 2 OR id < {ROWS - 1})")
            before, (moment,) = totals(db), db.execute("SELECT now()::text").fetchone()
            with db.transaction(force_rollback=True):
                db.execute("UPDATE recall SET n = 1")
                assert totals(db) == (ROWS, ROWS, before[2])
            with pytest.raises(psycopg.errors.CheckViolation):
                db.execute("UPDATE recall SET n = 2")
            assert totals(db) == before
            db.execute("UPDATE recall SET n = 1, id = id + 0")
        lost = cluster.leader()
        cluster.kill(lost)
        survivor = lost % 3 + 1
        cluster.wait_for("a new leader", lambda: totals(cluster.connect(survivor)))
        with cluster.connect(survivor) as db:
            assert totals(db) == (ROWS, ROWS, before[2])
            assert totals(db, f"recall AS OF SYSTEM TIME '{moment}'") == before
            with pytest.raises(psycopg.errors.UniqueViolation):
                db.execute("INSERT INTO recall (id) VALUES (7)")
