"""`quiver nodes` and `quiver backup` connect as libpq does: each case is also run through libpq, which has to agree."""

import os
import pathlib
import socket
import ssl
import subprocess
import sys
import threading
from collections.abc import Iterator

import pytest
from harness import needs, servers, waiting

BINARY = os.environ.get("QUIVER_BIN", "")
pytestmark = [pytest.mark.skipif(not BINARY, reason="QUIVER_BIN names no binary"), needs.program("openssl")]
KEY = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
LIBPQ = "import psycopg, sys; psycopg.connect(sys.argv[1])"


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> pathlib.Path:
    """An authority, a server's and a client's certificate from it, and a self-signed one without alternative names."""
    folder = tmp_path_factory.mktemp("tls")
    signed = "-CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE"
    for name, options in [
        ("ca", "-subj /CN=authority"),
        ("server", f"-subj /CN=other.test {signed} -addext subjectAltName=DNS:db.test"),
        ("client", f"-subj /CN=quiver {signed}"),
        ("self", "-subj /CN=db.test"),
    ]:
        command = f"openssl req -x509 {KEY} -keyout {name}.key -out {name}.crt {options}"
        subprocess.run(command.split(), check=True, capture_output=True, cwd=folder)
    (folder / "hba").write_text("hostssl all all all scram-sha-256\n")
    (folder / "pgpass").write_text("*:*:quiver:quiver:pass word\n")
    (folder / "pgpass").chmod(0o600)
    return folder


def tls_server(files: pathlib.Path, name: str):
    options = ["--tls-cert", f"{files}/{name}.crt", "--tls-key", f"{files}/{name}.key", "--hba", f"{files}/hba"]
    return servers.quiver(BINARY, options=[*options, "--password", "pass word"])


@pytest.fixture(scope="module")
def ports(files: pathlib.Path) -> Iterator[dict[str, int]]:
    with tls_server(files, "server") as signed, tls_server(files, "self") as own, servers.quiver(BINARY) as plain:
        yield {"signed": signed.port, "self": own.port, "plain": plain.port}


def run(files: pathlib.Path, command: list[str], **variables: str) -> subprocess.CompletedProcess:
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PG")}
    environment |= {"HOME": str(files), "PGPASSFILE": f"{files}/pgpass", **variables}
    command[0] = os.path.abspath(command[0])
    return subprocess.run(
        command, check=False, capture_output=True, text=True, cwd=files, env=environment, timeout=waiting.PATIENCE
    )


@pytest.mark.slow
@pytest.mark.share(2)
@pytest.mark.parametrize(
    ("kind", "options", "failure"),
    [
        ("signed", "", None),
        ("signed", "sslmode=allow", None),
        ("signed", "sslmode=require channel_binding=require", None),
        ("signed", "sslmode=disable", "no pg_hba.conf entry"),
        ("signed", "sslmode=require password=wrong", "password authentication failed"),
        ("signed", "sslmode=require sslrootcert=self.crt", "UnknownIssuer"),
        ("signed", "sslmode=verify-ca", "does not exist"),
        ("signed", "sslmode=verify-ca sslrootcert=ca.crt host=other.test", None),
        ("signed", "sslmode=verify-full sslrootcert=ca.crt host=db.test", None),
        ("signed", "sslmode=verify-full sslrootcert=ca.crt host=other.test", "not valid for name"),
        ("signed", "sslmode=sometimes", "invalid sslmode value"),
        ("self", "sslmode=verify-full sslrootcert=self.crt host=db.test", None),
        ("self", "sslmode=verify-full sslrootcert=self.crt host=other.test", "not valid for name"),
        ("self", "sslmode=verify-ca sslrootcert=ca.crt", "invalid peer certificate"),
        ("plain", "", None),
        ("plain", "sslmode=require", "server does not support TLS"),
    ],
)
def test_parameters_mean_what_they_mean_to_libpq(files, ports, kind, options, failure):
    connection = f"hostaddr=127.0.0.1 port={ports[kind]} user=quiver dbname=quiver {options}"
    done = run(files, [BINARY, "nodes", connection])
    assert (done.returncode == 0) == (failure is None), done.stderr
    assert "leader" in done.stdout if failure is None else failure in done.stderr
    assert (run(files, [sys.executable, "-c", LIBPQ, connection]).returncode == 0) == (failure is None)


def test_variables_fill_in_what_the_connection_string_leaves_out(files, ports, tmp_path):
    variables = {"PGHOST": "db.test", "PGHOSTADDR": "127.0.0.1", "PGPORT": str(ports["signed"])}
    variables |= {"PGSSLMODE": "verify-full", "PGSSLROOTCERT": "ca.crt"}
    done = run(files, [BINARY, "backup", str(tmp_path)], **variables)
    assert done.returncode == 0 and list(tmp_path.glob("*/backups/*/backup")), done.stderr
    variables |= {"PGSSLROOTCERT": "self.crt", "PGPASSWORD": "wrong"}
    assert run(files, [BINARY, "nodes"], **variables).returncode == 1
    uri = "postgresql://quiver:pass%20word@db.test/quiver?sslrootcert=ca.crt"
    assert run(files, [BINARY, "nodes", uri], **variables).returncode == 0


def test_a_client_certificate_is_presented(files):
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=files / "ca.crt")
    context.load_cert_chain(files / "server.crt", files / "server.key")
    context.verify_mode, subjects = ssl.CERT_REQUIRED, []

    def shake_hands(listener: socket.socket) -> None:
        plain, _ = listener.accept()
        plain.recv(8)
        plain.sendall(b"S")
        with context.wrap_socket(plain, server_side=True) as encrypted:
            subjects.append(encrypted.getpeercert()["subject"])

    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(waiting.PATIENCE)
        server = threading.Thread(target=shake_hands, args=(listener,))
        server.start()
        connection = f"port={listener.getsockname()[1]} sslmode=require sslcert=client.crt"
        run(files, [BINARY, "nodes", connection], PGSSLKEY="client.key")
        server.join()
    assert subjects == [((("commonName", "quiver"),),)]
