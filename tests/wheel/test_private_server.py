"""The private server of the wheel's module: who shares it, when it ends, who is refused, and how failures are reported."""

import contextlib
import os
import shutil
import signal
import subprocess
import sys
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import psutil
import psycopg
import pytest
import quiver_server
from harness import needs, waiting
from quiver_server import Server, ServerError

# Prints the ports that four threads reach, and ends with its standard input.
CLIENT = """
import sys, quiver_server
from concurrent.futures import ThreadPoolExecutor
with ThreadPoolExecutor(4) as pool:
    print(*{db.info.port for db in pool.map(quiver_server.connect, [sys.argv[1]] * 4)}, flush=True)
sys.stdin.read()
"""
# The parent exits, and the child connects with the inherited URL when it is told to.
FORKING_CLIENT = """
import os, sys, psycopg, quiver_server
url = quiver_server.url(sys.argv[1], driver=None)
if os.fork() == 0:
    sys.stdin.readline()
    print(psycopg.connect(url).info.port, quiver_server.connect(sys.argv[1]).info.port, flush=True)
"""


@pytest.fixture
def data(tmp_path):
    """A path that is too long for the address of a Unix socket."""
    return tmp_path / ("long name " * 12) / "data"


def client(code, data):
    return subprocess.Popen([sys.executable, "-c", code, data], stdin=subprocess.PIPE, stdout=subprocess.PIPE)


def until_ended(*processes):
    def has_ended(process):
        with contextlib.suppress(psutil.NoSuchProcess):
            return process.status() == psutil.STATUS_ZOMBIE
        return True

    waiting.until("the processes end", lambda: all(map(has_ended, processes)))


def execute(server, statement):
    with server.connect() as db:
        cursor = db.execute(statement)
        return cursor.fetchall() if cursor.description else None


def test_concurrent_clients_share_a_server_that_ends_with_the_last(data):
    with client(CLIENT, data) as first, client(CLIENT, data) as second, client(CLIENT, data) as third:
        ports = {it.stdout.readline() for it in [first, second, third]}
        first.kill()
        first.wait()
        second.communicate()
        with Server(data) as server:
            assert ports == {b"%d\n" % server.port}
            process = psutil.Process(server.pid)
            supervisor = process.parent()
            execute(server, "CREATE TABLE t ()")
        checkpoints = set(data.glob("checkpoints/*"))
        assert process.is_running()
        third.kill()
    until_ended(process, supervisor)
    assert set(data.glob("checkpoints/*")) - checkpoints, "the server stopped without a checkpoint"


def test_a_stopped_database_is_small_once_its_client_has_exited(data):
    code = """
import sys, quiver_server
with quiver_server.connect(sys.argv[1]) as db:
    db.execute("CREATE TABLE t (v vector(3)); INSERT INTO t VALUES ('[1,2,3]')")
"""
    subprocess.run([sys.executable, "-c", code, data], check=True)
    assert sum(max(it.stat().st_size, it.stat().st_blocks * 512) for it in data.rglob("*")) < 1_000_000
    with Server(data) as server:
        assert execute(server, "SELECT v FROM t")[0][0].to_list() == [1, 2, 3]


def test_a_forked_child_keeps_the_server(data):
    with client(FORKING_CLIENT, data) as parent:
        assert parent.wait(waiting.PATIENCE) == 0
        inherited, own = parent.communicate(b"\n")[0].split()
    assert inherited == own
    assert not (data / "python.sock").exists()


@pytest.mark.parametrize("victim", ["server", "supervisor"])
def test_a_killed_process_takes_the_other_along_and_is_replaced(data, victim):
    with Server(data) as old:
        execute(old, "CREATE TABLE t AS SELECT 1 AS n")
        server = psutil.Process(old.pid)
        processes = {"server": server, "supervisor": server.parent()}
        processes[victim].kill()
        until_ended(*processes.values())
        with Server(data) as new:
            assert execute(new, "SELECT n FROM t") == [(1,)]


def test_a_client_that_arrives_during_the_stop_gets_a_new_server(data):
    old = Server(data)
    # The suspended server cannot finish stopping.
    os.kill(old.pid, signal.SIGSTOP)
    with ThreadPoolExecutor(2) as pool:
        try:
            closing = pool.submit(old.close)
            sockets = psutil.Process(old.pid).parent().net_connections
            waiting.until("the supervisor closes its socket", lambda: not any(it.laddr for it in sockets("unix")))
            arriving = pool.submit(Server, data)
            assert not closing.done()
        finally:
            os.kill(old.pid, signal.SIGCONT)
        with arriving.result() as new:
            assert new.pid != old.pid
            assert execute(new, "SELECT 1") == [(1,)]


def test_a_deleted_directory_gets_an_empty_database(data):
    with Server(data) as old:
        execute(old, "CREATE TABLE t ()")
        shutil.rmtree(data)
        with Server(data) as new:
            assert not psutil.pid_exists(old.pid)
            assert execute(new, "SELECT to_regclass('t')") == [(None,)]


def test_the_server_is_private(data, monkeypatch):
    data.mkdir(mode=0o755, parents=True)
    monkeypatch.setenv("QUIVER_RPC", "127.0.0.1:0")
    monkeypatch.setenv("PGSSLMODE", "require")
    with Server(data) as server, server.connect(autocommit=True) as db:
        monkeypatch.delenv("PGSSLMODE")
        db.execute("CREATE TABLE confidential AS SELECT 1 AS n")
        db.execute("SELECT pg_reload_conf()")
        for user, password in [("quiver", None), ("quiver", "wrong"), ("other", None)]:
            with pytest.raises(psycopg.OperationalError, match="password"):
                psycopg.connect(host="127.0.0.1", port=server.port, dbname="quiver", user=user, password=password)

        process, password = psutil.Process(server.pid), db.info.password
        assert password not in " ".join(process.cmdline() + process.parent().cmdline())
        assert [it for it in [data, *data.rglob("*")] if it.stat().st_mode & 0o077] == []
        assert password not in (data / "python.log").read_text()

        listening = {it.laddr for it in process.net_connections() if it.status == psutil.CONN_LISTEN}
        ((host, port),) = listening - {("127.0.0.1", server.port)}
        assert host == "127.0.0.1"
        http = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        assert b"confidential" not in http.open(f"http://{host}:{port}/metrics").read()
        with pytest.raises(urllib.error.HTTPError, match="404"):
            http.open(f"http://{host}:{port}/")


@needs.ROOT
def test_the_directory_of_another_user_is_refused(tmp_path):
    os.chown(tmp_path, 65534, 65534)
    with pytest.raises(ServerError, match="belongs to another user"):
        quiver_server.connect(tmp_path)


def test_a_foreign_directory_is_refused_and_keeps_its_mode(tmp_path):
    tmp_path.chmod(0o755)
    (tmp_path / "notes.txt").touch()
    with pytest.raises(ServerError, match="is not empty and has no VERSION file"):
        quiver_server.connect(tmp_path)
    assert tmp_path.stat().st_mode & 0o777 == 0o755
    assert not list(tmp_path.glob("python.*"))
    with pytest.raises(ServerError, match="File exists"):
        quiver_server.connect(tmp_path / "notes.txt")


def test_a_failed_start_says_why(data, monkeypatch):
    with pytest.raises(ServerError, match="plenty"):
        quiver_server.connect(data, options={"memory_limit": "plenty"})
    with pytest.raises(ValueError, match='option "listen"'):
        quiver_server.connect(data, options={"listen": "127.0.0.1:0"})
    monkeypatch.setenv("QUIVER_BIN", str(data / "absent"))
    with pytest.raises(ServerError, match="No such file.*absent"):
        quiver_server.connect(data)
