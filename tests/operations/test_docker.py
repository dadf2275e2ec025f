"""The Dockerfile and the Compose file pass their linters, and their commands start working servers."""

import json
import shutil
import subprocess
import tomllib

import containers
import psycopg
from harness import needs
from programs import PACKAGING, PATIENCE, ROOT, eventually, run

COMPOSE = PACKAGING / "docker" / "compose.yaml"


def connect(hosts: containers.Hosts, name: str) -> psycopg.Connection:
    return psycopg.connect(host=hosts.address(name), port=5433, user="quiver", password="secret", autocommit=True)


def test_hadolint_accepts_the_dockerfile():
    assert run("hadolint", containers.DOCKERFILE) == ""


def test_the_build_stage_has_the_toolchain_and_the_whole_workspace(tmp_path):
    toolchain = tomllib.loads((ROOT / "rust-toolchain.toml").read_text())["toolchain"]["channel"]
    assert containers.instructions("FROM")[0].startswith(f"rust:{toolchain}-")
    context = containers.DOCKERFILE.with_suffix(".dockerignore").read_text().split()
    copies = [line.split()[:-1] for line in containers.instructions("COPY") if "--from" not in line]
    for source in (source for sources in copies for source in sources):
        assert f"!{source}" in context
        (shutil.copytree if (ROOT / source).is_dir() else shutil.copy)(ROOT / source, tmp_path / source)
    command = ["cargo", "metadata", "--no-deps", "--format-version=1", f"--manifest-path={tmp_path}/Cargo.toml"]
    packages = json.loads(subprocess.check_output(command, cwd=ROOT))["packages"]
    assert all((tmp_path / target["src_path"]).exists() for package in packages for target in package["targets"])


@needs.ROOT
@needs.program("ip")
def test_the_default_command_starts_only_with_a_password(tmp_path):
    command = containers.ENTRYPOINT + json.loads(containers.instructions("CMD")[0])
    volumes = {"/data": tmp_path / "data"}
    with containers.Hosts(tmp_path, ["single"]) as hosts:
        assert hosts.start("single", command, containers.ENVIRONMENT, volumes).wait(PATIENCE) == 1
        hosts.start("single", command, containers.ENVIRONMENT | {"QUIVER_PASSWORD": "secret"}, volumes)
        eventually(lambda: hosts.is_healthy("single"))
        assert connect(hosts, "single").execute("SELECT current_user").fetchone() == ("quiver",)


@needs.ROOT
@needs.program("ip")
def test_compose_starts_three_replicas_over_a_bucket(tmp_path):
    secrets = {"QUIVER_PASSWORD": "secret", "S3_SECRET_KEY": "another secret"}
    rendered = run("docker-compose", "--file", COMPOSE, "config", "--format=json", env=secrets)
    services = json.loads(rendered.replace("$$", "$"))["services"]
    with containers.Hosts(tmp_path, list(services)) as hosts:

        def start(name: str) -> subprocess.Popen:
            service = services[name]
            default = containers.ENTRYPOINT if service["image"].startswith("quiver:") else ["weed"]
            command = (service.get("entrypoint") or default) + service["command"]
            volumes = {volume["target"]: tmp_path / volume["source"] for volume in service.get("volumes", [])}
            return hosts.start(name, command, containers.ENVIRONMENT | service.get("environment", {}), volumes)

        start("s3")
        # Each `docker compose up` runs these again.
        for name in 2 * list(services["quiver1"]["depends_on"]):
            assert start(name).wait(PATIENCE) == 0, name
        replicas = {name: start(name) for name in ["quiver3", "quiver2", "quiver1"]}
        eventually(lambda: all(map(hosts.is_healthy, replicas)))
        voters = "SELECT count(*) = 3 FROM quiver.nodes WHERE role IN ('leader', 'voter')"
        eventually(lambda: connect(hosts, "quiver2").execute(voters).fetchone()[0])
        with connect(hosts, "quiver2") as connection:
            connection.execute("CREATE TABLE t AS SELECT generate_series(1, 100) AS n")
            connection.execute("VACUUM t")
        replicas["quiver1"].kill()
        assert eventually(lambda: connect(hosts, "quiver3").execute("SELECT sum(n) FROM t").fetchone()) == (5050,)
        assert any(b"PAR1" in volume.read_bytes() for volume in (tmp_path / "s3").glob("quiver_*.dat"))
