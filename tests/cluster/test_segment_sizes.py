"""A data node sizes segments by the leader's memory limit. By its own, the leader would split or merge them without end."""

import pytest
from harness import nodes


@pytest.mark.slow
@pytest.mark.parametrize(("leader", "worker", "segments"), [("128MB", "2GB", 2), ("2GB", "128MB", 1)])
def test_jobs_end_if_a_data_node_has_another_memory_limit(tmp_path, leader, worker, segments):
    shared = ["--object-store", f"file://{tmp_path}/store", "--memtable-size", "256kB"]
    with nodes.cluster(
        nodes.binary(), str(tmp_path / "nodes"), 1, options=[*shared, "--memory-limit", leader]
    ) as cluster:
        cluster.options = shared
        with cluster.connect(cluster.leader()) as db:
            db.execute("CREATE EXTENSION IF NOT EXISTS vector")
            db.execute("CREATE TABLE t (id int, x sparsevec(30000)) WITH (shards = 1)")
            db.execute("INSERT INTO t SELECT n, ('{' || n || ':1}/30000')::sparsevec FROM generate_series(1, 24000) n")
            db.execute("VACUUM FULL t")
            cluster.add_stateless("data", 11, options=["--memory-limit", worker])
            db.execute("SET statement_timeout = '60s'")
            for statement in ("CREATE INDEX ON t USING hnsw (x sparsevec_ip_ops)", "VACUUM FULL t", "VACUUM t"):
                db.execute(statement)
                assert db.execute("SELECT count(*), sum(live_rows) FROM quiver.segments").fetchone() == (
                    segments,
                    24_000,
                )
            assert db.execute("SELECT id FROM t ORDER BY x <#> '{7:1}/30000' LIMIT 1").fetchall() == [(7,)]
            cluster.wait_for("the data node has worked", lambda: any(row[-1] for row in cluster.stateless_states()))
