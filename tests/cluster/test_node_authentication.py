"""Only nodes are let in at `--rpc`: no other user of the machine, and no holder of a client certificate."""

import contextlib
import os
import pathlib
import socket
import ssl
import struct
import subprocess
from collections.abc import Iterator

import psycopg
import pytest
from asn1crypto import pem, x509
from harness import needs, nodes, servers

WELCOME, NEVER = 0, 2
KEY = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"


def greet(connection: socket.socket, address: str = "127.0.0.1:1") -> tuple[int, str]:
    """Sends the hello of a node that has no cluster yet, and returns the status and the reason of the answer."""

    def text(value: str) -> bytes:
        return bytes([0xA0 + len(value)]) + value.encode()

    fields = {
        "cluster": b"\0",
        "node": b"\x07",
        "address": text(address),
        "release": text("0.1.0"),
        "purpose": b"\x01",
        "head": b"\x90",
    }
    body = bytes([0x80 + len(fields)]) + b"".join(text(name) + value for name, value in fields.items())
    connection.settimeout(nodes.PATIENCE)
    connection.sendall(b"QVRP\x01" + struct.pack("<I", len(body)) + body)
    with connection.makefile("rb") as answer:
        status, length = struct.unpack("<5xBI", answer.read(10))
        return status, answer.read(length).decode()


@contextlib.contextmanager
def socket_of(user: int) -> Iterator[socket.socket]:
    os.seteuid(user)
    try:
        opened = socket.socket()
    finally:
        os.seteuid(0)
    with opened:
        yield opened


def issue(folder: pathlib.Path, name: str, extensions: str) -> tuple[str, str]:
    """Returns the files of a new certificate and its key."""

    def openssl(command: str) -> None:
        subprocess.run(["openssl", *command.split()], check=True, capture_output=True, cwd=folder)

    if not (folder / "ca.crt").exists():
        openssl(f"req -x509 {KEY} -keyout ca.key -out ca.crt -subj /CN=authority -days 2")
    openssl(f"req {KEY} -keyout {name}.key -out {name}.csr -subj /CN=localhost")
    (folder / f"{name}.ext").write_text(extensions)
    signed = f"x509 -req -in {name}.csr -out {name}.crt -CA ca.crt -CAkey ca.key -CAcreateserial -days 2"
    openssl(f"{signed} -extfile {name}.ext")
    return str(folder / f"{name}.crt"), str(folder / f"{name}.key")


def reissue_as_version_1(folder: pathlib.Path, certificate: str) -> None:
    """Removes the version and the extensions from a certificate and signs it again. `openssl x509` writes only version 3 since 3.2."""
    file = pathlib.Path(certificate)
    issued = x509.Certificate.load(pem.unarmor(file.read_bytes())[2])
    kept = ["serial_number", "signature", "issuer", "validity", "subject", "subject_public_key_info"]
    body = x509.TbsCertificate({name: issued["tbs_certificate"][name] for name in kept})
    sign = ["openssl", "dgst", f"-{issued.hash_algo}", "-sign", str(folder / "ca.key")]
    signature = subprocess.run(sign, input=body.dump(), capture_output=True, check=True).stdout
    parts = {
        "tbs_certificate": body,
        "signature_algorithm": issued["signature_algorithm"],
        "signature_value": signature,
    }
    file.write_bytes(pem.armor("CERTIFICATE", x509.Certificate(parts).dump()))


def node_options(folder: pathlib.Path, certificate: str, key: str) -> list[str]:
    return ["--rpc-cert", certificate, "--rpc-key", key, "--rpc-ca", str(folder / "ca.crt")]


@needs.ROOT
def test_another_user_of_the_machine_is_refused(tmp_path: pathlib.Path) -> None:
    with nodes.cluster(nodes.binary(), str(tmp_path), 1) as cluster:
        for user, expected in [(0, WELCOME), (servers.NOBODY, NEVER)]:
            with socket_of(user) as connection:
                connection.connect(("127.0.0.1", cluster.nodes[1].rpc))
                status, reason = greet(connection)
            assert status == expected and ("the same user" in reason) == (expected == NEVER)


@needs.ROOT
def test_a_node_sends_nothing_to_the_port_of_another_user(tmp_path: pathlib.Path) -> None:
    cluster = nodes.Cluster(nodes.binary(), str(tmp_path))
    with socket_of(servers.NOBODY) as listener:
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        listener.settimeout(nodes.PATIENCE)
        try:
            cluster.start(1, "--join", f"127.0.0.1:{listener.getsockname()[1]}")
            # Accepting a connection makes the accepting user its owner.
            os.seteuid(servers.NOBODY)
            try:
                connection, _ = listener.accept()
            finally:
                os.seteuid(0)
            with connection:
                assert connection.recv(1) == b""
        finally:
            cluster.stop()


@needs.program("openssl")
def test_only_the_certificate_of_a_node_is_accepted(tmp_path: pathlib.Path) -> None:
    name = "subjectAltName=IP:127.0.0.1"
    options = node_options(tmp_path, *issue(tmp_path, "node", name))
    with nodes.cluster(nodes.binary(), str(tmp_path), 2, options=options) as cluster:
        cluster.connect(2).execute("CREATE TABLE forwarded (id int)")
        for extensions, expected in [
            (name, WELCOME),
            (f"{name}\nextendedKeyUsage=serverAuth,clientAuth", WELCOME),
            (f"{name}\nextendedKeyUsage=clientAuth", NEVER),
            ("subjectAltName=DNS:laptop.example", NEVER),
            ("basicConstraints=CA:FALSE", NEVER),
        ]:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.load_verify_locations(tmp_path / "ca.crt")
            context.load_cert_chain(*issue(tmp_path, "caller", extensions))
            plain = socket.create_connection(("127.0.0.1", cluster.nodes[1].rpc))
            with context.wrap_socket(plain, server_hostname="127.0.0.1") as connection:
                status, reason = greet(connection)
            assert status == expected and ("not valid for a node" in reason) == (expected == NEVER), extensions


@needs.program("openssl")
def test_a_certificate_for_servers_only_is_refused(tmp_path: pathlib.Path) -> None:
    name = "subjectAltName=IP:127.0.0.1"
    options = node_options(tmp_path, *issue(tmp_path, "node", name))
    with nodes.cluster(nodes.binary(), str(tmp_path), 1, options=options) as cluster:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(tmp_path / "ca.crt")
        context.load_cert_chain(*issue(tmp_path, "web", f"{name}\nextendedKeyUsage=serverAuth"))
        plain = socket.create_connection(("127.0.0.1", cluster.nodes[1].rpc), timeout=nodes.PATIENCE)
        # In TLS 1.3 the client learns of the refusal when it first reads.
        with context.wrap_socket(plain, server_hostname="127.0.0.1") as tls, pytest.raises(ssl.SSLError, match="ALERT"):
            tls.recv(1)


@needs.program("openssl")
def test_a_version_1_certificate_serves_clients_but_not_nodes(tmp_path: pathlib.Path) -> None:
    certificate, key = issue(tmp_path, "old", "basicConstraints=CA:FALSE")
    reissue_as_version_1(tmp_path, certificate)
    shown = subprocess.run(["openssl", "x509", "-text", "-in", certificate], capture_output=True, text=True, check=True)
    assert "Version: 1" in shown.stdout
    with servers.quiver(nodes.binary(), options=["--tls-cert", certificate, "--tls-key", key]) as server:
        names = {"host": "localhost", "hostaddr": server.host, "sslrootcert": str(tmp_path / "ca.crt")}
        with psycopg.connect(server.url(), sslmode="verify-full", **names) as connection:
            assert connection.pgconn.ssl_in_use

    # A server that joins nobody starts with unusable node certificates, as in every earlier release, and says why it stays alone.
    unusable = node_options(tmp_path, certificate, key)
    with servers.quiver(nodes.binary(), str(tmp_path), options=unusable):
        [warning] = [line for line in (tmp_path / "log").read_text().splitlines() if "no other node can join" in line]
        assert "X.509 version 1 certificate" in warning

    start = [nodes.binary(), "start", "--data-dir", str(tmp_path / "refused")]
    start += [word for option in ["--listen", "--http", "--rpc"] for word in (option, "127.0.0.1:0")]
    for options, message in [
        ([*unusable, "--join", f"127.0.0.1:{servers.free_port()}"], "X.509 version 1 certificate"),
        (["--tls-cert", certificate, "--tls-key", str(tmp_path / "ca.key")], "the certificate is for another key"),
    ]:
        ended = subprocess.run([*start, *options], capture_output=True, text=True, timeout=nodes.PATIENCE, check=False)
        assert ended.returncode != 0 and message in ended.stderr
