"""The process that runs the server of one data directory for as long as it has clients. It needs only the standard library.

- The supervisor and the server share an flock on the directory, so a successor starts only after both have ended.
- A client holds a *lease*: a connection to the supervisor's Unix socket, which the kernel closes however the client ends.
  The supervisor answers it with the port and the password, and stops the server when the last lease is closed.
- If the supervisor is killed, the kernel sends SIGTERM to the server.

Standard input is the lease of the client that started the supervisor. It carries the server's command line.
"""

from __future__ import annotations

import contextlib
import ctypes
import fcntl
import json
import os
import re
import secrets
import selectors
import signal
import socket
import subprocess
import tempfile
import time

SOCKET, LOG = "python.sock", "python.log"
# The requests on the socket. A probe gets the same answer as a lease, but does not keep the server running.
LEASE, PROBE = b"L", b"P"
READY = re.compile(rb"^quiver is ready: postgres \S+:(\d+),", re.MULTILINE)
# Without this rule, the server would trust every client on loopback.
HBA = b"host all all 127.0.0.1/32 scram-sha-256\n"
PR_SET_PDEATHSIG = 1
POLL_SECONDS = 0.2
REQUEST_SECONDS = 5
# The server ends by itself within 90 seconds of a signal.
STOP_SECONDS = 100
LOG_BYTES_MAX = 256 << 10
MESSAGE_BYTES_MAX = 16 << 10


def socket_path(directory: int) -> str:
    """Names the socket through the directory's descriptor, because a socket's path may have only 107 bytes."""
    return f"/proc/self/fd/{directory}/{SOCKET}"


def send(peer: socket.socket, **message: object) -> None:
    """Sends one line of JSON. A peer that has ended is noticed by the next read."""
    with contextlib.suppress(OSError):
        peer.sendall(json.dumps(message).encode() + b"\n", socket.MSG_NOSIGNAL)


def spawn(command: list[str], password: str, directory: int) -> tuple[subprocess.Popen[bytes], int]:
    """Starts the server, and returns it with the pipe of its output."""
    supervisor, libc = os.getpid(), ctypes.CDLL(None)

    def end_with_supervisor() -> None:
        if libc.prctl(PR_SET_PDEATHSIG, ctypes.c_ulong(signal.SIGTERM)) != 0 or os.getppid() != supervisor:
            raise OSError("cannot tie the server to its supervisor")

    # Variables such as QUIVER_RPC would open the server to others. Other users can read arguments, but not variables.
    environment = {name: value for name, value in os.environ.items() if not name.startswith("QUIVER_")}
    output, sink = os.pipe()
    with tempfile.TemporaryFile(buffering=0) as hba:
        hba.write(HBA)
        private = ["--listen=127.0.0.1:0", "--http=127.0.0.1:0", "--console=false"]
        server = subprocess.Popen(
            [*command, *private, f"--hba=/proc/self/fd/{hba.fileno()}"],
            env=environment | {"QUIVER_PASSWORD": password, "NO_COLOR": "1"},
            stdin=subprocess.DEVNULL,
            stdout=sink,
            stderr=sink,
            # The server also holds the reading end, so that it can still log after the supervisor has been killed.
            pass_fds=[directory, hba.fileno(), output],
            preexec_fn=end_with_supervisor,  # noqa: PLW1509 (the supervisor has one thread)
        )
    os.close(sink)
    return server, output


class Supervisor:
    """A server with its leases. Nothing is written to the directory before the server has accepted it as its own."""

    def __init__(self, path: str, directory: int, command: list[str], first: socket.socket) -> None:
        self.path, self.directory, self.first = path, directory, first
        self.password = secrets.token_hex(24)
        self.server, self.output = spawn(command, self.password, directory)
        self.printed = b""
        self.port: int | None = None
        self.log: int | None = None
        self.socket_status: os.stat_result | None = None
        self.listener = socket.socket(socket.AF_UNIX)
        self.leases = {first}
        self.is_signalled = False
        self.selector = selectors.DefaultSelector()
        self.selector.register(self.output, selectors.EVENT_READ)
        self.selector.register(first, selectors.EVENT_READ)
        signal.signal(signal.SIGTERM, self.on_signal)

    def on_signal(self, *_: object) -> None:
        self.is_signalled = True

    def serve(self) -> None:
        """Returns when the server has ended or must end."""
        while not self.is_signalled:
            ready = {key.fileobj for key, _ in self.selector.select(POLL_SECONDS)}
            # Clients send nothing after their request, so a readable lease has been closed.
            for lease in self.leases & ready:
                self.selector.unregister(lease)
                self.leases.remove(lease)
                lease.close()
            if not self.leases or self.has_lost_directory():
                return
            if self.output in ready and not self.read_output():
                return
            if self.port is None and (found := READY.search(self.printed)):
                self.publish(int(found[1]))
            if self.listener in ready and self.server.poll() is None:
                self.accept()

    def read_output(self) -> bool:
        """Copies the server's output to the log. Returns false at its end."""
        chunk = os.read(self.output, 1 << 16)
        self.printed = (self.printed + chunk)[-MESSAGE_BYTES_MAX:]
        self.write_log(chunk)
        return bool(chunk)

    def write_log(self, chunk: bytes) -> None:
        if self.log is not None:
            # A full disk must not end the supervisor.
            with contextlib.suppress(OSError):
                if os.fstat(self.log).st_size > LOG_BYTES_MAX:
                    os.ftruncate(self.log, 0)
                    chunk = self.printed
                os.write(self.log, chunk)

    def publish(self, port: int) -> None:
        """Makes the directory private, and admits clients."""
        os.fchmod(self.directory, 0o700)
        self.log = os.open(LOG, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_NOFOLLOW, 0o600, dir_fd=self.directory)
        self.write_log(self.printed)
        self.remove(SOCKET)
        self.listener.bind(socket_path(self.directory))
        self.socket_status = os.stat(SOCKET, dir_fd=self.directory)
        self.listener.listen(socket.SOMAXCONN)
        self.selector.register(self.listener, selectors.EVENT_READ)
        self.port = port
        self.answer(self.first)

    def accept(self) -> None:
        peer, _ = self.listener.accept()
        peer.settimeout(REQUEST_SECONDS)
        try:
            request = peer.recv(1)
        except OSError:
            request = b""
        if request:
            self.answer(peer)
        if request == LEASE:
            self.leases.add(peer)
            self.selector.register(peer, selectors.EVENT_READ)
        else:
            peer.close()

    def answer(self, peer: socket.socket) -> None:
        send(peer, port=self.port, password=self.password, pid=self.server.pid)

    def has_lost_directory(self) -> bool:
        """Whether the directory has been deleted or moved while the server runs."""
        if self.socket_status is None:
            return False
        try:
            return not os.path.samestat(self.socket_status, os.stat(os.path.join(self.path, SOCKET)))
        except (FileNotFoundError, NotADirectoryError):
            return True

    def remove(self, name: str) -> None:
        with contextlib.suppress(FileNotFoundError):
            os.unlink(name, dir_fd=self.directory)

    def stop(self) -> None:
        """Turns new clients away, and waits until the server has ended."""
        self.listener.close()
        if self.has_lost_directory():
            # A checkpoint could damage another database that now has this path.
            self.server.kill()
        # The second signal cancels running statements. Two of the same kind could be merged into one.
        self.server.send_signal(signal.SIGTERM)
        self.server.send_signal(signal.SIGINT)
        deadline = time.monotonic() + STOP_SECONDS
        with selectors.DefaultSelector() as selector:
            selector.register(self.output, selectors.EVENT_READ)
            while time.monotonic() < deadline and selector.select(deadline - time.monotonic()) and self.read_output():
                pass
        self.server.kill()
        self.server.wait()
        if self.socket_status is not None:
            self.remove(SOCKET)
            # Only a running server needs its disk reserve, and the next one creates the file again.
            self.remove("RESERVE")


def supervise(first: socket.socket) -> None:
    with first.makefile("rb") as lines:
        request = json.loads(lines.readline())
    directory = os.open(request["path"], os.O_RDONLY | os.O_DIRECTORY)
    try:
        fcntl.flock(directory, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        send(first, busy=True)
        return
    supervisor = Supervisor(request["path"], directory, request["command"], first)
    try:
        supervisor.serve()
    finally:
        supervisor.stop()
    if supervisor.port is None:
        printed = supervisor.printed.decode(errors="replace").strip()
        send(first, error=printed or f"it ended with status {supervisor.server.returncode}")


def main() -> None:
    # The client waits for this process. The supervisor is its child, so no client has to reap it.
    if os.fork():
        os._exit(0)
    os.umask(0o077)
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_SETMASK, [])
    first = socket.socket(fileno=0)
    first.setblocking(True)
    try:
        supervise(first)
    except (OSError, subprocess.SubprocessError) as error:
        send(first, error=str(error))


if __name__ == "__main__":
    main()
