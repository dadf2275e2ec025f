"""The client's side of a private server: finds or starts its supervisor, holds a lease, and connects.

`_supervisor` describes the protocol.
"""

from __future__ import annotations

import atexit
import contextlib
import fcntl
import importlib.metadata
import json
import os
import shutil
import socket
import struct
import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

import psycopg
from pgvector.psycopg import register_vector

from . import _supervisor

if TYPE_CHECKING:
    from typing_extensions import Self  # noqa: UP035 (Python 3.10 lacks typing.Self)

# A start may have to wait for the previous server to stop, and then to replay its log.
START_SECONDS = 600
POLL_SECONDS = 0.02
# These options would admit other users or nodes, or are set by this module.
FIXED_OPTIONS = {"config", "console", "data-dir", "hba", "http", "join", "listen", "password", "role", "rpc"}


class ServerError(psycopg.OperationalError):
    """The server could not be started or reached. The text includes the server's own message, if there is one."""


class Server:
    """Starts or shares the server of a directory, and keeps it running until `close` or the end of the process.

    `options` are flags of `quiver start`, as in `{"memory-limit": "2GB"}`. They apply only if this call starts the
    server. A forked child keeps the server running too, until it ends or closes its own copy of this object.
    """

    def __init__(self, path: str | os.PathLike[str], *, options: Mapping[str, object] | None = None) -> None:
        self.path = Path(path).expanduser().resolve()
        flags = _flags(options or {})
        try:
            self._lease, answer = _acquire(self.path, flags)
        except OSError as error:
            raise ServerError(f'cannot start a server for "{self.path}": {error}') from error
        self.pid: int = answer["pid"]
        self.port: int = answer["port"]
        self._password: str = answer["password"]
        _open.add(self)

    def url(self, *, driver: str | None = "psycopg", dbname: str = "quiver") -> str:
        """The URL for SQLAlchemy and LangChain, or for libpq and asyncpg if `driver` is None. It holds the password."""
        scheme = f"postgresql+{driver}" if driver else "postgresql"
        return f"{scheme}://quiver:{self._password}@127.0.0.1:{self.port}/{quote(dbname, safe='')}"

    def connect(self, **parameters: Any) -> psycopg.Connection[Any]:
        """Opens a connection with pgvector's adapters. The parameters are those of `psycopg.connect`."""
        # Variables such as PGHOSTADDR and PGSSLMODE are meant for other servers.
        local = "hostaddr=127.0.0.1&sslmode=disable&gssencmode=disable"
        connection = psycopg.connect(f"{self.url(driver=None)}?{local}", **parameters)
        try:
            register_vector(connection)
            connection.commit()
        except BaseException:
            connection.close()
            raise
        return connection

    def close(self) -> None:
        """Gives up the server. If it has no other client, waits until it has stopped."""
        if self._lease.fileno() < 0:
            return
        self._release()
        deadline = time.monotonic() + _supervisor.STOP_SECONDS
        # The directory may have been deleted.
        with contextlib.suppress(OSError), _opened(self.path) as directory:
            while _is_locked(directory) and time.monotonic() < deadline:
                with socket.socket(socket.AF_UNIX) as probe:
                    if _request(probe, directory, _supervisor.PROBE, deadline):
                        return
                time.sleep(POLL_SECONDS)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _release(self) -> None:
        _open.discard(self)
        self._lease.close()


# The garbage collector must not close a lease, because connections and URLs do not refer to their `Server`.
_open: set[Server] = set()
# The leases that `connect` and `url` hold until the process ends.
_shared: dict[Path, Server] = {}
_shared_lock = threading.Lock()


def connect(
    path: str | os.PathLike[str], *, options: Mapping[str, object] | None = None, **parameters: Any
) -> psycopg.Connection[Any]:
    """Connects to the database in a directory, which is created if necessary, and registers pgvector's adapters.

    The server runs at least until this process ends. `options` are those of `Server`, and the other parameters are
    those of `psycopg.connect`.
    """
    return _share(path, options).connect(**parameters)


def url(
    path: str | os.PathLike[str],
    *,
    driver: str | None = "psycopg",
    dbname: str = "quiver",
    options: Mapping[str, object] | None = None,
) -> str:
    """Like `connect`, but returns `Server.url`. The URL is valid until this process ends."""
    return _share(path, options).url(driver=driver, dbname=dbname)


def _share(path: str | os.PathLike[str], options: Mapping[str, object] | None) -> Server:
    # Every call takes a new lease, which also replaces a server that has died.
    server = Server(path, options=options)
    with _shared_lock:
        previous, _shared[server.path] = _shared.get(server.path), server
    if previous:
        previous._release()
    return server


def _after_fork() -> None:
    """Replaces the lock, which a thread of the parent may have held."""
    global _shared_lock
    _shared_lock = threading.Lock()


def _close_all() -> None:
    """Lets the last client wait for the server, so that the directory can be copied once the process has ended."""
    for server in list(_open):
        server.close()


os.register_at_fork(after_in_child=_after_fork)
atexit.register(_close_all)


def _flags(options: Mapping[str, object]) -> list[str]:
    flags = []
    for key, value in options.items():
        name = key.replace("_", "-")
        if name in FIXED_OPTIONS:
            raise ValueError(f'a private server does not take the option "{name}"; use `quiver start` instead')
        flags.append(f"--{name}={str(value).lower() if isinstance(value, bool) else value}")
    return flags


def _binary() -> str:
    """The binary that QUIVER_BIN names, or else that of the wheel, or else the one on the PATH."""
    if given := os.environ.get("QUIVER_BIN"):
        return given
    # `pip install --target` puts the binary here, and records a wrong path for it.
    candidates = [Path(__file__).parent.parent / "bin" / "quiver"]
    with contextlib.suppress(importlib.metadata.PackageNotFoundError):
        files = importlib.metadata.files("quiver-server") or []
        candidates += [Path(file.locate()).resolve() for file in files if file.name == "quiver"]
    if found := next((str(it) for it in candidates if it.is_file()), None) or shutil.which("quiver"):
        return found
    raise ServerError("cannot find the binary `quiver`; reinstall quiver-server, or set QUIVER_BIN")


def _acquire(path: Path, flags: list[str]) -> tuple[socket.socket, dict[str, Any]]:
    """Returns a lease on the directory's server, and the supervisor's answer."""
    deadline = time.monotonic() + START_SECONDS
    if not (path / _supervisor.SOCKET).exists():
        _await_deleted(path)
    path.mkdir(mode=0o700, parents=True, exist_ok=True)
    with _opened(path) as directory:
        if os.fstat(directory).st_uid != os.geteuid():
            raise PermissionError("the directory belongs to another user")
        while time.monotonic() < deadline:
            with contextlib.ExitStack() as unless_leased:
                lease = unless_leased.enter_context(socket.socket(socket.AF_UNIX))
                answer = _request(lease, directory, _supervisor.LEASE, deadline)
                if not answer and not _is_locked(directory):
                    lease, theirs = map(unless_leased.enter_context, socket.socketpair())
                    answer = _start(lease, theirs, path, flags, deadline)
                if "port" in answer:
                    unless_leased.pop_all()
                    return lease, answer
            # Another process is starting the server, or the server is stopping.
            time.sleep(POLL_SECONDS)
    raise TimeoutError(f"another server has been starting or stopping for {START_SECONDS} seconds")


def _await_deleted(path: Path) -> None:
    """Waits until this process's servers for a deleted directory have ended, so that none writes into the new one."""
    for server in list(_open):
        if server.path == path and not (path / _supervisor.SOCKET).exists():
            with contextlib.suppress(OSError), server._lease.dup() as lease:
                _receive(lease, time.monotonic() + _supervisor.STOP_SECONDS)


@contextlib.contextmanager
def _opened(path: Path) -> Iterator[int]:
    directory = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        yield directory
    finally:
        os.close(directory)


def _is_locked(directory: int) -> bool:
    """Whether a supervisor or its server holds the directory."""
    try:
        fcntl.flock(directory, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    fcntl.flock(directory, fcntl.LOCK_UN)
    return False


def _request(peer: socket.socket, directory: int, request: bytes, deadline: float) -> dict[str, Any]:
    """Returns the answer of the directory's supervisor, which is empty if none admits clients."""
    try:
        peer.settimeout(None)
        peer.connect(_supervisor.socket_path(directory))
        _, user, _ = struct.unpack("iII", peer.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
        if user != os.geteuid():
            raise PermissionError(f"{_supervisor.SOCKET} belongs to another user")
        peer.sendall(request, socket.MSG_NOSIGNAL)
        return _receive(peer, deadline)
    except (FileNotFoundError, ConnectionError):
        return {}


def _start(
    lease: socket.socket, theirs: socket.socket, path: Path, flags: list[str], deadline: float
) -> dict[str, Any]:
    """Starts a supervisor and returns its answer, which has no port if another one was faster."""
    command = [_binary(), "start", f"--data-dir={path}", *flags]
    # In a session of its own, the supervisor does not receive the Ctrl-C or the hangup of one client's terminal.
    subprocess.run(
        [sys.executable, "-I", "-S", _supervisor.__file__],
        check=True,
        stdin=theirs.fileno(),
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    )
    theirs.close()
    _supervisor.send(lease, path=str(path), command=command)
    answer = _receive(lease, deadline) or {"error": "its supervisor ended unexpectedly"}
    if "error" in answer:
        raise ServerError(f'cannot start a server for "{path}": {answer["error"]}')
    return answer


def _receive(peer: socket.socket, deadline: float) -> dict[str, Any]:
    """Reads one line of JSON. The result is empty if the peer has closed the connection."""
    peer.settimeout(max(deadline - time.monotonic(), POLL_SECONDS))
    with peer.makefile("rb") as lines:
        message: dict[str, Any] = json.loads(lines.readline() or "{}")
    return message
