"""The manifest for Kubernetes is what Kubernetes takes, and names options that the program has."""

import pathlib
import re
import subprocess

import kubernetes_validate
import pytest
import yaml
from harness import nodes

MANIFEST = pathlib.Path(__file__).parent.parent.parent / "packaging" / "kubernetes" / "quiver.yaml"


def test_the_manifest_fits_its_schema():
    for resource in yaml.safe_load_all(MANIFEST.read_text()):
        kubernetes_validate.validate(resource, "1.30", strict=True)


def test_its_options_are_the_programs():
    usage = subprocess.run([nodes.binary(), "start", "--help"], capture_output=True, text=True, check=True).stdout
    known = set(re.findall(r"--[a-z-]+", usage))
    used = set(re.findall(r"- (--[a-z-]+)=", MANIFEST.read_text()))
    assert used and used <= known, used - known


@pytest.mark.slow
def test_a_pod_does_not_stop_while_the_cluster_needs_it(tmp_path):
    (stateful_set,) = [it for it in yaml.safe_load_all(MANIFEST.read_text()) if it["kind"] == "StatefulSet"]
    (container,) = stateful_set["spec"]["template"]["spec"]["containers"]
    *shell, script = container["lifecycle"]["preStop"]["exec"]["command"]
    with nodes.cluster(nodes.binary(), str(tmp_path)) as cluster:
        leader = cluster.leader()
        restarted, following = [number for number in cluster.nodes if number != leader]
        cluster.kill(restarted)
        needed = f"SELECT NOT may_restart FROM quiver.nodes WHERE id = {cluster.number_of(following)}"
        cluster.wait_for("the follower is needed", lambda: cluster.execute(needed) == [(True,)])
        script = script.replace("/8433", f"/{cluster.nodes[following].http}").replace("sleep 10", "true")
        hook = subprocess.Popen([*shell, script])
        try:
            with pytest.raises(subprocess.TimeoutExpired):
                hook.wait(3)
            cluster.start(restarted)
            assert hook.wait(nodes.PATIENCE) == 0
        finally:
            hook.kill()
