"""What operators count on: clients that vanish, a server that is told to stop or to read its files again, certificates that are renewed."""

import contextlib
import os
import pathlib
import re
import signal
import subprocess
import time
from collections.abc import Callable, Iterator

import psycopg
import pytest
from harness import needs, servers, waiting


class Started:
    """A server of a test's own."""

    def __init__(self, folder: pathlib.Path, *options: str) -> None:
        self.log = folder / "log"
        command = [os.environ["QUIVER_BIN"], "start", "--data-dir", str(folder / "data"), "--http", "127.0.0.1:0"]
        with open(self.log, "a") as log:
            self.process = subprocess.Popen(
                [*command, "--listen", "127.0.0.1:0", *options], stdout=subprocess.PIPE, stderr=log, text=True
            )
        _, self.port = servers.wait_until_ready(self.process, str(self.log))

    def connect(self, **options: object) -> psycopg.Connection:
        places = {"host": "127.0.0.1", "port": self.port, "user": "quiver", "dbname": "quiver"}
        return psycopg.connect(**{**places, "autocommit": True, **options})


@pytest.fixture
def start(tmp_path) -> Iterator[Callable[..., Started]]:
    if "QUIVER_BIN" not in os.environ:
        pytest.skip("needs the program")
    started = []

    def start(*options: str) -> Started:
        started.append(Started(tmp_path, *options))
        return started[-1]

    yield start
    for server in started:
        server.process.kill()
        server.process.wait()


@pytest.mark.slow
@pytest.mark.parametrize("first", [signal.SIGTERM, signal.SIGINT])
def test_a_second_signal_ends_the_server_whatever_runs(start, first):
    server = start()
    connection = server.connect()
    connection.execute("CREATE TABLE kept AS SELECT generate_series(1, 1000) AS id")
    # An aggregate over many rows computes for long without a pause.
    rows = "generate_series(1, 300000) g, generate_series(1, 200) h"
    busy = f"SELECT length(array_to_string(array_agg('x' || g), ',')) FROM {rows}"
    observer = server.connect()
    connection.pgconn.send_query(busy.encode())
    waiting.until_running(observer, busy)
    observer.close()
    server.process.send_signal(first)
    time.sleep(1)
    assert server.process.poll() is None, "a statement has time to end"
    server.process.send_signal(signal.SIGTERM)
    # The server gives itself 30 seconds after a second signal, and 90 without one.
    assert server.process.wait(60) == 0
    assert start().connect().execute("SELECT count(*) FROM kept").fetchone() == (1000,)


def test_sockets_have_keepalives_as_postgresql_sets_them(server):
    with psycopg.connect(server.url(), autocommit=True) as connection:

        def shown(name: str) -> str:
            return connection.execute(f"SHOW {name}").fetchone()[0]

        assert (shown("tcp_keepalives_interval"), shown("tcp_keepalives_count")) == ("75", "9")
        for name, value, expected in [
            ("tcp_keepalives_idle", "1min", "60"),
            ("tcp_keepalives_idle", "100000", "60"),
            ("tcp_keepalives_count", "3", "3"),
            ("tcp_user_timeout", "5s", "5000"),
            ("tcp_user_timeout", "0", "0"),
            ("client_connection_check_interval", "1500ms", "1500ms"),
        ]:
            connection.execute(f"SET {name} = '{value}'")
            assert shown(name) == expected
        setting = connection.execute("SELECT setting FROM pg_settings WHERE name = 'tcp_keepalives_idle'")
        assert setting.fetchone() == ("60",)
        connection.execute("RESET tcp_keepalives_count")
        assert shown("tcp_keepalives_count") == "9"


def test_a_session_knows_the_address_that_its_client_has_reached(server):
    address = "SELECT host(inet_server_addr()), inet_server_port()"
    with psycopg.connect(server.url()) as connection:
        assert connection.execute(address).fetchone() == (server.host, server.port)
        # A follower passes the rest of this transaction on to the leader.
        connection.execute("CREATE TEMP TABLE written (id int)")
        assert connection.execute(address).fetchone() == (server.host, server.port)


def certificate(folder: pathlib.Path, name: str) -> None:
    """A certificate that signs itself, and its key, as `tls.crt` and `tls.key`: both replaced as a whole."""
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2"
    files = ["-keyout", folder / "new.key", "-out", folder / "new.crt", "-subj", f"/CN={name}"]
    subprocess.run([*command.split(), *files], check=True, capture_output=True)
    for kind in ["key", "crt"]:
        (folder / f"new.{kind}").rename(folder / f"tls.{kind}")


def subject(port: int) -> str:
    shown = subprocess.run(
        ["openssl", "s_client", "-connect", f"127.0.0.1:{port}", "-starttls", "postgres"],
        input="",
        capture_output=True,
        text=True,
        check=False,
    )
    found = re.search(r"subject=.*CN ?= ?(\w+)", shown.stdout)
    return found[1] if found else ""


@pytest.mark.slow
@needs.program("openssl")
def test_renewed_certificates_count_without_a_restart(start, tmp_path):
    certificate(tmp_path, "first")
    server = start("--tls-cert", str(tmp_path / "tls.crt"), "--tls-key", str(tmp_path / "tls.key"))
    assert subject(server.port) == "first"
    certificate(tmp_path, "second")
    waiting.until("the new certificate", lambda: subject(server.port) == "second")
    # A broken one changes nothing, and the log says so.
    (tmp_path / "tls.crt").write_text("nothing")
    waiting.until("the error in the log", lambda: "the previous ones stay in use" in server.log.read_text())
    assert subject(server.port) == "second"
    with server.connect(sslmode="require") as connection:
        assert connection.pgconn.ssl_in_use


@needs.program("openssl")
def test_a_client_begins_with_tls(start, tmp_path):
    certificate(tmp_path, "first")
    server = start("--tls-cert", str(tmp_path / "tls.crt"), "--tls-key", str(tmp_path / "tls.key"))
    with server.connect(sslmode="require", sslnegotiation="direct") as connection:
        assert connection.execute("SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()").fetchone() == (True,)
    without_protocol = ["openssl", "s_client", "-connect", f"127.0.0.1:{server.port}"]
    subprocess.run(without_protocol, input="", capture_output=True, text=True, check=False, timeout=waiting.PATIENCE)
    server.connect().close()


def test_rules_are_read_again(start, tmp_path):
    rules = tmp_path / "hba"
    rules.write_text("host all all 127.0.0.1/32 trust\n")
    server = start("--hba", str(rules))
    connection = server.connect()
    rules.write_text("host all all 127.0.0.1/32 reject\n")
    assert connection.execute("SELECT pg_reload_conf()").fetchone() == (True,)

    def is_refused() -> bool:
        with contextlib.suppress(psycopg.OperationalError), server.connect():
            return False
        return True

    waiting.until("the new rules", is_refused)
    assert connection.execute("SELECT auth_method FROM pg_hba_file_rules").fetchall() == [("reject",)]
    rules.write_text("host all all nonsense trust\n")
    server.process.send_signal(signal.SIGHUP)
    waiting.until("the error in the log", lambda: "the previous settings stay in effect" in server.log.read_text())
    assert is_refused()


def test_a_slow_statement_leaves_a_line_in_the_log(start):
    server = start("--session-options", "-c log_min_duration_statement=300ms")
    connection = server.connect()
    connection.execute("SELECT 'slow', pg_sleep(0.4)")
    connection.execute("SELECT 'slow too', pg_sleep(%s)", [0.4])
    connection.execute("SELECT 'quick'")
    connection.execute("CREATE ROLE other LOGIN")
    other = server.connect(user="other")
    other.execute("SELECT 'slow of another', pg_sleep(0.4)")
    with pytest.raises(psycopg.errors.InsufficientPrivilege):
        other.execute("SET log_min_duration_statement = -1")
    log = server.log.read_text()
    assert re.search(r"duration: \d{3,}\.\d{3} ms  statement: SELECT 'slow', pg_sleep\(0\.4\)", log), log
    assert re.search(r"duration: \d{3,}\.\d{3} ms  execute <unnamed>: SELECT 'slow too', pg_sleep\(\$1\)", log), log
    assert "slow of another" in log
    # A busy machine can make the quick statement slow, too.
    assert all(float(ms) >= 300 for ms in re.findall(r"duration: ([\d.]+) ms", log)), log


@pytest.mark.slow
def test_a_transaction_has_a_time_limit(server, admin):
    with psycopg.connect(server.url()) as connection:
        connection.execute("SET transaction_timeout = '2s'")
        connection.commit()
        connection.execute("SELECT 1")
        connection.commit()
        time.sleep(2.2)
        connection.execute("SELECT 'an idle session is no transaction'")
        listed, pid = "SELECT 1 FROM pg_stat_activity WHERE pid = %s", connection.info.backend_pid
        waiting.until("the session ends", lambda: not admin.execute(listed, [pid]).fetchall())
        with pytest.raises(psycopg.errors.TransactionTimeout, match="due to transaction timeout"):
            connection.execute("SELECT 1")
    with psycopg.connect(server.url(), autocommit=True) as connection:
        connection.execute("SET transaction_timeout = '2s'")
        with pytest.raises(psycopg.errors.TransactionTimeout):
            connection.execute(waiting.LONG_SLEEP)
