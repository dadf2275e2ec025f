"""Each alert fires when its condition is caused on real servers, and not before.

The servers are scraped before and after the fault. promtool then evaluates the unchanged rules over a history in which each of the two
scrapes lasts for 70 minutes, so that no test has to wait for a `for` clause.
"""

import contextlib
import os
import pathlib
import random
import shutil
import time

import psycopg
import pytest
import yaml
from harness import metrics, needs, nodes, runs, servers
from programs import PACKAGING, eventually, run

RULES = PACKAGING / "prometheus" / "alerts.yml"
MINUTES = 70


def scrape(cluster: nodes.Cluster) -> dict[str, float]:
    """The samples of all nodes, with the labels that Prometheus adds."""
    samples = {}
    for node in cluster.nodes.values():
        try:
            own = metrics.of(node) | {"up": 1}
        except OSError:
            own = {"up": 0}
        for series, value in own.items():
            name, _, labels = series.rstrip("}").partition("{")
            # promtool's clock starts at 0.
            shift = time.time() if name.endswith("_timestamp_seconds") else 0
            samples[f'{name}{{job="quiver",instance="{node.number}",{labels}}}'] = value - shift
    return samples


@contextlib.contextmanager
def firing(cluster: nodes.Cluster, *alerts: str):
    """Requires that the block makes these alerts fire."""
    before = scrape(cluster)
    yield
    after = scrape(cluster)

    def history(series: str) -> str:
        return " ".join(
            f"{it[series]:f}+0x{MINUTES}" if series in it else f"stale _x{MINUTES}" for it in (before, after)
        )

    def check(alert: str, minute: int, samples: list) -> dict:
        fired = f'group(count_over_time(ALERTS{{alertname="{alert}", alertstate="firing"}}[1d]))'
        return {"expr": fired, "eval_time": f"{minute}m", "exp_samples": samples}

    test = {
        "interval": "1m",
        "input_series": [{"series": series, "values": history(series)} for series in before | after],
        "promql_expr_test": [check(alert, MINUTES, []) for alert in alerts]
        + [check(alert, 2 * MINUTES, [{"labels": "{}", "value": 1}]) for alert in alerts],
    }
    (cluster.folder / "history.yml").write_text(yaml.safe_dump({"rule_files": [str(RULES)], "tests": [test]}))
    run("promtool", "test", "rules", cluster.folder / "history.yml")


def wait_above(node: nodes.Node, name: str, bound: float) -> None:
    eventually(lambda: any(it.split("{")[0] == name and value > bound for it, value in metrics.of(node).items()))


def restart(cluster: nodes.Cluster, *options: str) -> None:
    cluster.terminate(1)
    wait_above(cluster.start(1, *options), "quiver_ready", 0)


def obstruct(directory: pathlib.Path) -> None:
    """Puts a file in the place of a directory, which stops even root from writing there."""

    def replace() -> bool:
        shutil.rmtree(directory, ignore_errors=True)
        return directory.write_text("not a directory") > 0

    eventually(replace)


@pytest.fixture
def start(tmp_path):
    with contextlib.ExitStack() as stack:
        yield lambda *options, count=1: stack.enter_context(
            nodes.cluster(nodes.binary(), str(tmp_path), count, options=list(options))
        )


@pytest.fixture
def s3(tmp_path, monkeypatch):
    with servers.s3(os.environ["QUIVER_S3_SERVER"], tmp_path) as (process, variables):
        for name, value in variables.items():
            monkeypatch.setenv(name, value)
        yield process


def test_every_rule_is_valid_tested_and_documented():
    run("promtool", "check", "rules", RULES)
    tests, page = pathlib.Path(__file__).read_text(), (PACKAGING.parent / "docs/operations/monitoring.md").read_text()
    for rule in yaml.safe_load(RULES.read_text())["groups"][0]["rules"]:
        assert f'"{rule["alert"]}"' in tests and f"`{rule['alert']}`" in page


def test_faults_of_a_cluster(start):
    cluster = start(count=3)

    def change_leader() -> float:
        with contextlib.suppress(psycopg.OperationalError):
            cluster.execute("SELECT quiver.transfer_leadership(min(id)) FROM quiver.nodes WHERE role = 'voter'")
        cluster.wait_whole(3)
        return max(metrics.of(node)["quiver_leader_changes_total"] for node in cluster.running())

    with firing(cluster, "QuiverFrequentElections"):
        eventually(lambda: change_leader() >= 7)
    leader = cluster.nodes[cluster.leader()]
    first, second = (number for number in cluster.nodes if number != leader.number)
    with firing(cluster, "QuiverClocksDiffer"):
        cluster.set_clock(first, 30)
        wait_above(leader, "quiver_node_clock_ahead_seconds", 1)
    with firing(cluster, "QuiverNodeUnreachable", "QuiverReplicaDown", "QuiverReplicaBehind"):
        cluster.kill(first)
        cluster.execute("CREATE TABLE t (n int)")
        cluster.execute("DO $$ BEGIN FOR i IN 1..5050 LOOP INSERT INTO t VALUES (i); COMMIT; END LOOP; END $$")
    with firing(cluster, "QuiverNoLeader", "QuiverNotReady"):
        cluster.kill(second)
        eventually(lambda: metrics.of(leader)["quiver_ready"] == 0)


@needs.ROOT
def test_a_disk_that_fills_up(tmp_path):
    data = tmp_path / "1" / "data"
    data.mkdir(parents=True)
    with contextlib.ExitStack() as stack:
        run(shutil.which("mount"), "-t", "tmpfs", "-o", "size=200m", "tmpfs", data)
        stack.callback(run, shutil.which("umount"), data)
        cluster = stack.enter_context(nodes.cluster(nodes.binary(), str(tmp_path), 1))
        for alert, left in [("QuiverDiskNearlyFull", 40 << 20), ("QuiverDiskFull", 2 << 20)]:
            with firing(cluster, alert):
                (data / alert).write_bytes(bytes(shutil.disk_usage(data).free - left))
                eventually(lambda left=left: metrics.of(cluster.nodes[1])["quiver_disk_free_bytes"] < 1.5 * left)


def test_clients_that_exhaust_a_node(start):
    cluster = start("--memory-limit=64MB", "--max-connections=10")
    with firing(cluster, "QuiverFailedLogins"):
        cluster.execute("CREATE ROLE barred NOLOGIN")
        for _ in range(25):
            with pytest.raises(psycopg.OperationalError):
                psycopg.connect(cluster.conninfo(), user="barred")
    with contextlib.ExitStack() as stack:
        with firing(cluster, "QuiverConnectionsNearlyExhausted"):
            sessions = [stack.enter_context(eventually(cluster.connect)) for _ in range(10)]
        with firing(cluster, "QuiverMemoryNearlyFull", "QuiverServerErrors"), pytest.raises(psycopg.errors.OutOfMemory):
            for number in range(1000):
                sessions[0].execute(f"PREPARE p{number} AS SELECT '{'x' * 100_000}'")


def test_a_small_cache_and_a_bucket_that_goes_away(s3, start):
    cluster = start("--object-store=s3://bucket/data", "--cache-size=1MB")
    for table in range(100):
        cluster.execute(f"CREATE TABLE t{table} AS SELECT gen_random_uuid() AS u FROM generate_series(1, 2500)")
    cluster.execute("VACUUM")
    restart(cluster)
    with firing(cluster, "QuiverCacheTooSmall"):
        for table in range(100):
            cluster.execute(f"SELECT max(u::text) FROM t{table}")
    with firing(cluster, "QuiverBucketErrors"), cluster.connect() as connection:
        s3.kill()
        connection.execute("INSERT INTO t0 VALUES (NULL); SET statement_timeout = '5s'")

        def fail_to_flush() -> float:
            with pytest.raises(psycopg.errors.QueryCanceled):
                connection.execute("VACUUM t0")
            return metrics.of(cluster.nodes[1])["quiver_object_store_errors_total"]

        eventually(lambda: fail_to_flush() >= 6)


def test_a_store_and_an_archive_that_cannot_be_written(start, tmp_path):
    cluster = start(f"--object-store=file://{tmp_path}/store", f"--archive={tmp_path}/archive", "--memtable-size=64kB")
    node = cluster.nodes[1]
    wait_above(node, "quiver_backups_total", 0)
    with firing(cluster, "QuiverJobsFailing", "QuiverBacklogStalled", "QuiverArchiveBehind", "QuiverArchiveFailing"):
        obstruct(tmp_path / "store" / "shards")
        obstruct(tmp_path / "archive")
        cluster.execute("CREATE TABLE t AS SELECT generate_series(1, 50000) AS n")
        for name in ["quiver_backlog_seconds", "quiver_archive_lag_seconds"]:
            wait_above(node, name, 30)
        for name in ["quiver_job_failures_total", "quiver_archive_failures_total"]:
            wait_above(node, name, 2)
    assert 'a job failed; retrying later kind="flush"' in (node.folder / "log").read_text()
    (tmp_path / "store" / "shards").unlink()
    (tmp_path / "store" / "shards").mkdir()
    eventually(lambda: metrics.of(node)["quiver_backlog_shards"] == 0)


def test_a_damaged_file_and_nodes_that_vanish(start, monkeypatch):
    cluster = start()
    cluster.execute("CREATE TABLE t AS SELECT generate_series(1, 2000) AS n")
    cluster.execute("VACUUM t")
    with firing(cluster, "QuiverDamagedObjects"), pytest.raises(psycopg.errors.DataCorrupted):
        with next(cluster.nodes[1].folder.rglob("*.parquet")).open("r+b") as file:
            file.write(b"damage")
        cluster.execute("SELECT quiver.verify_objects()")
    with monkeypatch.context() as patch, firing(cluster, "QuiverAllNodesGone"):
        patch.setattr(cluster, "nodes", {})


def test_backups_that_are_old_or_fail(start, tmp_path):
    cluster = start()
    with firing(cluster, "QuiverBackupTooOld"):
        cluster.set_clock(1, -3 * 86400)
        cluster.execute(f"BACKUP TO '{tmp_path}/backups'")
        cluster.set_clock(1, 0)
        restart(cluster)
        wait_above(cluster.nodes[1], "quiver_last_backup_timestamp_seconds", 0)
    obstruct(tmp_path / "backups")
    with firing(cluster, "QuiverBackupFailed"), pytest.raises(psycopg.Error):
        cluster.execute(f"BACKUP TO '{tmp_path}/backups'")


def test_searches_with_too_few_probes(start):
    cluster = start("--session-options=-c quiver.recall_sample_rate=1 -c quiver.recall_cpu_budget=1")
    rng = random.Random(runs.SEED)

    def vector() -> str:
        return str([rng.random() for _ in range(16)])

    with cluster.connect() as connection:
        connection.execute("CREATE TABLE t (n int, v vector(16))")
        with connection.cursor().copy("COPY t FROM STDIN") as copy:
            for n in range(3000):
                copy.write_row((n, vector()))
        connection.execute("CREATE INDEX ON t USING ivfflat (v vector_l2_ops) WITH (lists = 50)")

        def search(probes: int, until: int) -> None:
            connection.execute(f"SET ivfflat.probes = {probes}")
            query = "SELECT n FROM t ORDER BY v <-> %s LIMIT 10"
            done = f"SELECT FROM quiver.indexes WHERE rechecked_searches >= {until}"
            eventually(lambda: connection.execute(query, [vector()]).rowcount and connection.execute(done).rowcount)

        search(probes=50, until=20)
        with firing(cluster, "QuiverRecallLow"):
            search(probes=1, until=40)
