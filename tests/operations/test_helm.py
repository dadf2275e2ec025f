"""The chart renders resources that fit Kubernetes's schemas, and the commands of its pods form a cluster."""

import base64
import json
import pathlib

import containers
import kubernetes_validate
import psycopg
import pytest
import yaml
from harness import needs
from programs import PACKAGING, eventually, run

CHART = PACKAGING / "helm" / "quiver"
IMAGE = "--set=image.repository=example.org/quiver"
ALL_ROLES = "streamingNodes.count=1,queryNodes.count=1,dataNodes.count=1"
OWN_SECRETS = "passwordSecret=a,tls.clientsSecret=b,tls.nodesSecret=c,bucket.credentialsSecret=d"


def render(values: str) -> dict[tuple[str, str], dict]:
    text = run("helm", "template", "db", CHART, "--namespace=shop", IMAGE, f"--set={values}")
    return {(it["kind"], it["metadata"]["name"]): it for it in yaml.safe_load_all(text) if it}


@pytest.mark.parametrize(
    ("values", "secrets"),
    [
        ("replicas.count=5", 3),
        ("replicas.count=1,tls.enabled=false", 2),
        (f"{ALL_ROLES},bucket.url=s3://b/p,{OWN_SECRETS},replicas.storageClass=fast", 0),
    ],
)
def test_the_resources_fit_their_schemas(values, secrets):
    run("helm", "lint", "--strict", CHART, IMAGE, f"--set={values}")
    resources = render(values)
    for resource in resources.values():
        kubernetes_validate.validate(resource, "1.33", strict=True)
    assert sum(kind == "Secret" for kind, _ in resources) == secrets


def test_lists_labels_and_volumes():
    volume = "extraVolumes[0].name=in,extraVolumes[0].nfs.server=a,extraVolumes[0].nfs.path=/in"
    mount = "extraVolumeMounts[0].name=in,extraVolumeMounts[0].mountPath=/in"
    resources = render(f"options.import-from={{/in,s3://b/in}},podLabels.team=a,{volume},{mount}")
    replicas = resources["StatefulSet", "db-replica"]
    kubernetes_validate.validate(replicas, "1.33", strict=True)
    pod = replicas["spec"]["template"]
    (container,) = pod["spec"]["containers"]
    assert {"--import-from=/in", "--import-from=s3://b/in"} <= set(container["args"])
    assert pod["metadata"]["labels"] == replicas["spec"]["selector"]["matchLabels"] | {"team": "a"}
    assert pod["spec"]["volumes"][0]["name"] == container["volumeMounts"][-1]["name"] == "in"


def test_query_nodes_need_a_bucket():
    with pytest.raises(AssertionError, match="query nodes need bucket"):
        render("queryNodes.count=1")


def test_replicas_have_the_stop_hook_that_the_cluster_tests_run():
    *_, manifest = yaml.safe_load_all((PACKAGING / "kubernetes" / "quiver.yaml").read_text())
    chart = render(OWN_SECRETS)["StatefulSet", "db-replica"]
    ours, tested = (it["spec"]["template"]["spec"]["containers"][0]["lifecycle"] for it in (chart, manifest))
    assert ours == tested


def secret(resources: dict, name: str) -> dict[str, str]:
    return {key: base64.b64decode(value).decode() for key, value in resources["Secret", name]["data"].items()}


def start_pod(hosts: containers.Hosts, host: str, pod: dict, resources: dict, folder: pathlib.Path) -> None:
    """Does the work of the kubelet: fills the volumes, resolves the variables and starts the container."""
    (container,) = pod["containers"]
    for volume in pod["volumes"]:
        if source := volume.get("secret"):
            files, mode = secret(resources, source["secretName"]), source["defaultMode"]
        else:
            files, mode = resources["ConfigMap", volume["configMap"]["name"]]["data"], 0o644
        (folder / volume["name"]).mkdir(parents=True)
        for name, text in files.items():
            (folder / volume["name"] / name).write_text(text)
            (folder / volume["name"] / name).chmod(mode)
    variables = dict(containers.ENVIRONMENT)
    for variable in container["env"]:
        key = variable["valueFrom"].get("secretKeyRef")
        variables[variable["name"]] = secret(resources, key["name"])[key["key"]] if key else host.split(".")[0]
    arguments = [argument.replace("$(POD_NAME)", variables["POD_NAME"]) for argument in container["args"]]
    volumes = {mount["mountPath"]: folder / mount["name"] for mount in container["volumeMounts"]}
    hosts.start(host, containers.ENTRYPOINT + arguments, variables, volumes)


@needs.ROOT
@needs.program("ip")
def test_the_pods_form_a_cluster_that_requires_tls(tmp_path):
    resources = render(f"{ALL_ROLES},bucket.url=file://{tmp_path}/bucket,replicas.options.max-connections=77")
    pods = {
        f"{name}-{number}.{it['spec']['serviceName']}.shop.svc": it["spec"]["template"]["spec"]
        for (kind, name), it in resources.items()
        if kind == "StatefulSet"
        for number in range(it["spec"]["replicas"])
    }
    (tmp_path / "ca.crt").write_text(secret(resources, "db-clients-tls")["ca.crt"])
    with containers.Hosts(tmp_path, list(pods)) as hosts:
        for host, pod in pods.items():
            start_pod(hosts, host, pod, resources, tmp_path / host)
        eventually(lambda: all(map(hosts.is_healthy, pods)))
        replica, password = "db-replica-1.db-nodes.shop.svc", secret(resources, "db-password")["password"]
        place = f"host=db.shop.svc hostaddr={hosts.address(replica)} port=5433 user=quiver password={password}"

        def column(query: str) -> list:
            with psycopg.connect(place, sslmode="verify-full", sslrootcert=str(tmp_path / "ca.crt")) as connection:
                return [value for (value,) in connection.execute(query)]

        roles = "SELECT role FROM quiver.nodes JOIN quiver.metrics USING (address) WHERE name = 'quiver_ready'"
        eventually(lambda: sorted(column(roles)) == ["data", "leader", "query", "streaming", "voter", "voter"])
        assert column("SHOW max_connections") == ["77"]
        with pytest.raises(psycopg.OperationalError, match="no encryption"):
            psycopg.connect(place, sslmode="disable")
    lines = (tmp_path / f"{replica}.log").read_text().splitlines()
    assert "a leader was elected" in [json.loads(line)["message"] for line in lines if line.startswith("{")]
