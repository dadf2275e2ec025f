"""Loading, cold searches, backups and restores against independent servers for Azure's and S3's protocols.

The servers listen on loopback and the credentials are static, so no client looks for a metadata service.
"""

import base64
import contextlib
import os
import shutil
import subprocess

import psycopg
import pytest
from azure.storage.blob import BlobServiceClient
from harness import servers
from programs import TOOLS, eventually, running

KEY = base64.b64encode(b"a key for tests").decode()
NEAREST = "SELECT id FROM docs ORDER BY v <-> '[700.1,0,1]' LIMIT 3"


@contextlib.contextmanager
def azurite(folder):
    port = servers.free_port()
    command = [TOOLS / "azurite-blob", "--blobHost=127.0.0.1", f"--blobPort={port}", f"--location={folder}"]
    command += ["--disableTelemetry", "--skipApiVersionCheck"]
    connection = f"AccountName=shop;AccountKey={KEY};BlobEndpoint=http://127.0.0.1:{port}/shop"
    with running(command, folder / "log", env=os.environ | {"AZURITE_ACCOUNTS": f"shop:{KEY}"}):
        eventually(lambda: "successfully listens" in (folder / "log").read_text())
        BlobServiceClient.from_connection_string(connection).create_container("quiver")
        yield "az://quiver", {"AZURE_STORAGE_CONNECTION_STRING": connection}


@contextlib.contextmanager
def seaweedfs(folder):
    ports = {
        f"{part}.port{kind}": servers.free_port()
        for part in ["master", "volume", "filer", "s3"]
        for kind in ["", ".grpc"]
    }
    command = [
        TOOLS / "weed",
        "server",
        f"-dir={folder}",
        "-ip=127.0.0.1",
        "-ip.bind=127.0.0.1",
        "-s3",
        "-volume.max=0",
    ]
    command += ["-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-s3.port.iceberg=0"]
    command += [f"-{name}={port}" for name, port in ports.items()]
    master, filer = (f"127.0.0.1:{ports[f'{part}.port']}.{ports[f'{part}.port.grpc']}" for part in ["master", "filer"])

    def shell(line: str) -> str:
        arguments = ["timeout", "20", TOOLS / "weed", "shell", f"-master={master}", f"-filer={filer}"]
        return subprocess.run(arguments, input=line, capture_output=True, text=True, check=False).stdout

    keys = {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "testtest"}
    with running(command, folder / "log", env=os.environ | keys):
        eventually(lambda: "quiver" in shell("s3.bucket.create -name quiver") and "quiver" in shell("s3.bucket.list"))
        eventually(lambda: "Start Seaweed S3 API Server" in (folder / "log").read_text())
        settings = keys | {"region": "us-east-1", "endpoint_url": f"http://127.0.0.1:{ports['s3.port']}"}
        (folder / "config").write_text("[profile shop]\n" + "".join(f"{key} = {it}\n" for key, it in settings.items()))
        # With the endpoint for metadata on a closed port, a profile that is not read fails without leaving this machine.
        closed = f"http://127.0.0.1:{servers.free_port()}"
        yield (
            "s3://quiver",
            {"AWS_PROFILE": "shop", "AWS_CONFIG_FILE": f"{folder}/config", "AWS_METADATA_ENDPOINT": closed},
        )


@pytest.fixture(params=[azurite, seaweedfs])
def bucket(request, tmp_path, monkeypatch):
    for name in [name for name in os.environ if name.startswith(("AWS_", "AZURE_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("AZURE_MSI_ENDPOINT", f"http://127.0.0.1:{servers.free_port()}")
    (tmp_path / "cloud").mkdir()
    with request.param(tmp_path / "cloud") as (url, variables):
        for name, value in variables.items():
            monkeypatch.setenv(name, value)
        yield url


@contextlib.contextmanager
def started(folder, *options: str):
    folder.mkdir(exist_ok=True)
    with (
        servers.quiver(os.environ["QUIVER_BIN"], str(folder), has_nodes=False, options=options) as server,
        psycopg.connect(server.url(), autocommit=True) as db,
    ):
        yield server, db


def quiver(*arguments: str) -> str:
    done = subprocess.run([os.environ["QUIVER_BIN"], *arguments], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_load_search_back_up_and_restore(bucket, tmp_path):
    store, expected = f"--object-store={bucket}/store", [(700,), (701,), (699,)]
    with started(tmp_path / "first", store) as (server, db):
        for part in range(2):
            rows = f"SELECT g AS id, ARRAY[g, 0, 1]::vector(3) AS v FROM generate_series({part}, 9999, 2) g"
            quiver("export", f"{bucket}/in/part={part}/0.parquet", f"--query={rows}", f"--server={server.url()}")
        quiver("load", f"{bucket}/in", "--table=docs", f"--server={server.url()}")
        assert db.execute("SELECT count(*), sum(part) FROM docs").fetchone() == (10_000, 5000)
        db.execute("CREATE INDEX ON docs USING hnsw (v vector_l2_ops)")
        db.execute("VACUUM docs")
    shutil.rmtree(tmp_path / "first" / "data" / "cache")
    with started(tmp_path / "first", store) as (_, db):
        assert db.execute(NEAREST).fetchall() == expected
        assert db.execute("SELECT quiver.verify_objects()").fetchone() == (0,)
        (backup, *_) = db.execute(f"BACKUP TO '{bucket}/backups'").fetchone()
        assert db.execute(f"RESTORE TABLE docs FROM '{bucket}/backups' AS back").statusmessage == "RESTORE 10000"
    assert backup in quiver("backups", f"{bucket}/backups")
    quiver("restore", f"{bucket}/backups", f"--data-dir={tmp_path}/second/data", f"--object-store={bucket}/restored")
    with started(tmp_path / "second", f"--object-store={bucket}/restored") as (_, db):
        assert db.execute(NEAREST).fetchall() == expected
