"""Updates that go through the log leave their unchanged vectors and texts out of it, and every copy of the data has them."""

import subprocess

import numpy as np
import psycopg
import pytest
from harness import nodes, runs, servers

ROWS, DIM = 60, 1536
ROW_BYTES = 4 * DIM + 1024


def load(db: psycopg.Connection) -> None:
    """Loads random values, which the log cannot compress, into a segment."""
    db.execute("CREATE EXTENSION IF NOT EXISTS vector")
    db.execute(f"CREATE TABLE docs (id int PRIMARY KEY, n int NOT NULL, body text NOT NULL, v vector({DIM}))")
    random = np.random.default_rng(runs.SEED)
    with db.cursor().copy("COPY docs FROM STDIN") as copy:
        for key in range(1, ROWS + 1):
            copy.write_row((key, 0, random.bytes(512).hex(), str(random.random(DIM).round(6).tolist())))
    db.execute("VACUUM docs")


def contents(db: psycopg.Connection) -> list[tuple]:
    return db.cursor(binary=True).execute("SELECT id, body, v FROM docs ORDER BY id").fetchall()


def test_unchanged_values_stay_out_of_the_log(tmp_path):
    statements = [
        "UPDATE docs SET n = n + 1 WHERE id = {id}",
        "UPDATE docs SET n = n + 1, body = '{body}', v = '{v}' WHERE id = {id}",
        "INSERT INTO docs VALUES ({id}, 0, '') ON CONFLICT (id) DO UPDATE SET n = docs.n + 1",
        "MERGE INTO docs USING (VALUES ({id})) s (k) ON id = k WHEN MATCHED THEN UPDATE SET n = n + 1",
        "BEGIN; UPDATE docs SET n = n + 1 WHERE id = {id}; SAVEPOINT s; UPDATE docs SET v = NULL; ROLLBACK TO s; END",
    ]
    with nodes.cluster(nodes.binary(), tmp_path, 1) as cluster, cluster.connect(1) as db:
        load(db)
        expected, rows = (contents(db), db.execute("SELECT id, body, v::text FROM docs WHERE id <= 10").fetchall())
        for statement in statements:
            before = nodes.logged_bytes(tmp_path)
            for key, body, v in rows:
                db.execute(statement.format(id=key, body=body, v=v))
            assert nodes.logged_bytes(tmp_path) - before < len(rows) * ROW_BYTES / 10, statement
        assert contents(db) == expected
        assert db.execute("SELECT sum(n) FROM docs").fetchone() == (len(rows) * len(statements),)


@pytest.mark.slow
@pytest.mark.parametrize("before_the_crash", ["SELECT 1", "CHECKPOINT", "VACUUM FULL docs"])
def test_the_values_survive_a_crash(tmp_path, before_the_crash: str):
    """After VACUUM FULL, the replayed entries refer to a segment that no longer exists."""
    with nodes.cluster(nodes.binary(), tmp_path, 1) as cluster:
        with cluster.connect(1) as db:
            load(db)
            expected = contents(db)
            db.execute("UPDATE docs SET n = 1 WHERE id % 2 = 0")
            db.execute(before_the_crash)
            db.execute("UPDATE docs SET n = 2 WHERE id % 3 = 0")
        cluster.kill(1)
        cluster.start(1)
        cluster.execute("SELECT 1")
        with cluster.connect(1) as db:
            assert contents(db) == expected


@pytest.mark.slow
def test_followers_clones_and_restores_have_the_values(tmp_path):
    with nodes.cluster(nodes.binary(), tmp_path, 3) as cluster:
        with cluster.connect(2) as db:
            load(db)
            expected = contents(db)
            for _ in range(3):
                db.execute("UPDATE docs SET n = n + 1 WHERE id % 2 = 0")
            db.execute(f"BACKUP TO '{tmp_path / 'backup'}'")
            db.execute("CREATE TABLE twin CLONE docs; DROP TABLE docs; ALTER TABLE twin RENAME TO docs")
        cluster.kill(cluster.leader())
        cluster.execute("UPDATE docs SET n = 9 WHERE id % 3 = 0")
        nearest = "SELECT id FROM docs ORDER BY v <-> (SELECT v FROM docs WHERE id = 6) LIMIT 1"
        for node in cluster.running():
            with cluster.connect(node.number) as db:
                assert db.execute(nearest).fetchone() == (6,)
                assert contents(db) == expected
    restore = [nodes.binary(), "restore", tmp_path / "backup", "--data-dir", tmp_path / "restored" / "data"]
    subprocess.run(restore, check=True, timeout=nodes.PATIENCE)
    with (
        servers.quiver(nodes.binary(), str(tmp_path / "restored")) as server,
        psycopg.connect(server.url(), dbname="quiver") as db,
    ):
        assert contents(db) == expected
