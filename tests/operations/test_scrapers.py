"""Prometheus answers every query of the dashboard from real nodes, and postgres_exporter reports no error."""

import json
import re
import urllib.parse

import pytest
from harness import metrics, nodes, servers
from programs import PACKAGING, TOOLS, eventually, run, running

DASHBOARD = (PACKAGING / "grafana" / "dashboard.json").read_text()
RULES = PACKAGING / "prometheus" / "alerts.yml"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """A healthy cluster that has all metrics."""
    folder = tmp_path_factory.mktemp("cluster")
    options = [f"--object-store=file://{folder}/store", f"--archive={folder}/archive", "--disk-reserve=8MB"]
    with nodes.cluster(nodes.binary(), str(folder), options=options) as started:
        started.add_stateless("query", 4)
        started.execute("CREATE ROLE exporter LOGIN IN ROLE pg_monitor")
        started.execute("CREATE TABLE t AS SELECT '[1,2]'::vector(2) v; CREATE INDEX ON t USING hnsw (v vector_l2_ops)")
        started.execute("SET quiver.recall_sample_rate = 1; SELECT * FROM t ORDER BY v <-> '[0,0]' LIMIT 1")
        yield started


def test_promtool_accepts_the_metrics(cluster):
    for node in (cluster.nodes | cluster.stateless).values():
        assert run("promtool", "check", "metrics", input=metrics.text_of(node)) == ""


def test_the_dashboard_has_data_and_no_alert_is_pending(cluster, tmp_path):
    targets = [f"{node.host}:{node.http}" for node in (cluster.nodes | cluster.stateless).values()]
    config = {
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": [str(RULES)],
        "scrape_configs": [{"job_name": "shop", "static_configs": [{"targets": targets}]}],
    }
    (tmp_path / "config.yml").write_text(json.dumps(config))
    address = f"127.0.0.1:{servers.free_port()}"
    flags = ["--config.file=config.yml", "--storage.tsdb.path=data", f"--web.listen-address={address}"]

    def query(expression: str) -> list:
        text = urllib.parse.quote(expression.replace("$job", "shop").replace("$__rate_interval", "1m"))
        return json.loads(metrics.fetch(f"http://{address}/api/v1/query?query={text}"))["data"]["result"]

    expressions = [target["expr"] for panel in json.loads(DASHBOARD)["panels"] for target in panel.get("targets", [])]
    assert expressions
    with running([TOOLS / "prometheus", *flags], tmp_path / "log", cwd=tmp_path):
        for expression in [*set(re.findall(r"quiver_\w+", DASHBOARD + RULES.read_text())), *expressions]:
            print(expression)
            eventually(lambda expression=expression: query(expression))
        eventually(lambda: query("ALERTS") == [])


@pytest.mark.parametrize("number", [1, 2])
def test_postgres_exporter_reports_no_error(cluster, tmp_path, number):
    node, address = cluster.nodes[number], f"127.0.0.1:{servers.free_port()}"
    command = [TOOLS / "prometheus-postgres-exporter", f"--web.listen-address={address}"]
    source = {"DATA_SOURCE_NAME": f"postgresql://exporter@{node.host}:{node.sql}/quiver?sslmode=disable"}
    with running(command, tmp_path / "log", env=source):
        for _ in range(3):
            samples = metrics.parse(eventually(lambda: metrics.fetch(f"http://{address}/metrics")))
    assert re.findall(r".*(?:err=|level=error).*", (tmp_path / "log").read_text()) == []
    assert (samples["pg_up"], samples["pg_exporter_last_scrape_error"]) == (1, 0)
    assert {value for name, value in samples.items() if name.startswith("pg_scrape_collector_success")} == {1}
