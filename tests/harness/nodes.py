"""Real server processes that are one cluster: started, killed, stopped for a while, replaced."""

import contextlib
import functools
import os
import pathlib
import shutil
import signal
import struct
import subprocess
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass

import psycopg

from harness import copying, network, servers, waiting

PASSWORD = "cluster"
PATIENCE = waiting.PATIENCE
# A client that knows several nodes gives up on one after this many seconds, and tries the next.
FAILOVER_SECONDS = 5
# A client that knows one node waits longer than that node waits for an election.
CONNECT_SECONDS = 30


@functools.cache
def clock_library() -> pathlib.Path:
    """The library that makes the nodes' clocks go wrong."""
    library, source = servers.scratch() / "clock.so", pathlib.Path(__file__).parent / "clock.c"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source, "-ldl"], check=True)
    return library


def logged_bytes(folder: pathlib.Path) -> int:
    """The size of the Raft logs below a directory, without the space that is only allocated."""
    return sum(len(path.read_bytes().rstrip(b"\0")) for path in folder.rglob("*.raftlog"))


def file_sizes(folder: pathlib.Path) -> dict[pathlib.Path, int]:
    """The files at any depth of a folder from which a server may be deleting."""
    sizes = {}
    for parent, _, names in os.walk(folder):
        for file in (pathlib.Path(parent, name) for name in names):
            with contextlib.suppress(FileNotFoundError):
                sizes[file] = file.stat().st_size
    return sizes


@dataclass
class Node:
    """A node's places; `process` is there while it runs."""

    number: int
    host: str
    sql: int
    http: int
    rpc: int
    folder: pathlib.Path
    process: subprocess.Popen | None = None


class Cluster:
    """Nodes by number, over folders of their own."""

    def __init__(
        self,
        binary: str,
        folder: str,
        net: network.Network | None = None,
        options: list[str] | None = None,
        environment: dict[str, str] | None = None,
    ) -> None:
        self.binary, self.folder, self.net = binary, pathlib.Path(folder), net
        self.options, self.environment = options or [], environment or {}
        self.nodes: dict[int, Node] = {}
        # Query and data nodes, by numbers that no replica has.
        self.stateless: dict[int, Node] = {}

    def node(self, number: int) -> Node:
        """A node's places, which stay the same over its starts."""
        if number not in self.nodes:
            folder = self.folder / str(number)
            folder.mkdir(parents=True, exist_ok=True)
            if self.net:
                self.nodes[number] = Node(number, self.net.address(number), 5433, 8433, 7433, folder)
            else:
                sql, http, rpc = (servers.free_port() for _ in range(3))
                self.nodes[number] = Node(number, "127.0.0.1", sql, http, rpc, folder)
        return self.nodes[number]

    def start(self, number: int, *options: str, joins: bool = True) -> Node:
        """Starts a node. All but the first join those that there are."""
        return self.run(self.node(number), *options, joins=joins)

    def add_stateless(self, role: str, *numbers: int, options: list[str] | None = None) -> None:
        """Starts query or data nodes, and waits until the leader hears them."""
        for number in numbers:
            if number not in self.stateless:
                self.stateless[number] = self.node(number)
                del self.nodes[number]
            self.run(self.stateless[number], "--role", role, *(options or []))
        wanted = {f"{self.stateless[number].host}:{self.stateless[number].rpc}" for number in numbers}
        self.wait_for(f"{role} nodes {numbers}", lambda: wanted <= {row[0] for row in self.stateless_states()})

    def stateless_states(self) -> list[tuple]:
        """Address, role, searches and jobs of the query and data nodes that the leader hears."""
        return self.execute("SELECT address, role, searches, jobs FROM quiver.nodes WHERE id IS NULL")

    def run(self, node: Node, *options: str, joins: bool = True) -> Node:
        number = node.number
        others = [other for other in self.nodes.values() if other.number != number]
        command = [
            *(self.net.command(number) if self.net else []),
            self.binary,
            "start",
            "--data-dir",
            str(node.folder / "data"),
        ]
        for option, port in [("--listen", node.sql), ("--http", node.http), ("--rpc", node.rpc)]:
            command += [option, f"{node.host}:{port}"]
        if others and joins:
            command += ["--join", ",".join(f"{other.host}:{other.rpc}" for other in others)]
        if self.net:
            command += ["--password", PASSWORD, *self.certificates(node)]
        clock = {"LD_PRELOAD": str(clock_library()), "CLOCK_OFFSET": str(self.offset(number))}
        with open(node.folder / "log", "a") as log:
            node.process = subprocess.Popen(
                [*command, *self.options, *options],
                stdout=subprocess.DEVNULL,
                stderr=log,
                env=os.environ | self.environment | clock,
            )
        return node

    def offset(self, number: int) -> pathlib.Path:
        """The file that says by how many seconds a node's wall clock is wrong, and for how long its machine was suspended."""
        path = self.folder / f"offset{number}"
        if not path.exists():
            path.write_bytes(bytes(16))
        return path

    def set_clock(self, number: int, seconds: int) -> None:
        # In place: the node has the file mapped.
        with open(self.offset(number), "r+b") as file:
            file.write(struct.pack("l", seconds))

    @contextlib.contextmanager
    def frozen(self, number: int) -> Iterator[None]:
        """Stops all threads of a node for the time of the block."""
        self.signal(number, signal.SIGSTOP)
        try:
            yield
        finally:
            self.signal(number, signal.SIGCONT)

    @contextlib.contextmanager
    def suspended(self, number: int) -> Iterator[None]:
        """Suspends a node's machine for the time of the block: the node is frozen, and its monotonic clock stands still."""
        with self.frozen(number), open(self.offset(number), "r+b", buffering=0) as file:
            begun = time.monotonic_ns()
            yield
            _, before = struct.unpack("ll", file.read())
            file.seek(8)
            file.write(struct.pack("l", before + time.monotonic_ns() - begun))

    def certificates(self, node: Node) -> list[str]:
        """Options with certificates of one authority, which are made when they are first needed."""

        def openssl(command: str) -> None:
            subprocess.run(["openssl", *command.split()], check=True, capture_output=True, cwd=self.folder)

        key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout"
        if not (self.folder / "ca.crt").exists():
            openssl(f"req -x509 {key} ca.key -out ca.crt -subj /CN=nodes -days 2")
        name = f"node{node.number}"
        if not (self.folder / f"{name}.crt").exists():
            (self.folder / f"{name}.ext").write_text(f"subjectAltName=IP:{node.host}\n")
            openssl(f"req {key} {name}.key -out {name}.csr -subj /CN={name}")
            signed = f"-CA ca.crt -CAkey ca.key -CAcreateserial -days 2 -extfile {name}.ext"
            openssl(f"x509 -req -in {name}.csr -out {name}.crt {signed}")
        files = {"--rpc-cert": f"{name}.crt", "--rpc-key": f"{name}.key", "--rpc-ca": "ca.crt"}
        return [word for option, file in files.items() for word in (option, str(self.folder / file))]

    def signal(self, number: int, which: signal.Signals) -> None:
        process = (self.nodes | self.stateless)[number].process
        assert process is not None
        process.send_signal(which)
        if which == signal.SIGSTOP and process.returncode is None:
            # The threads run on until the kernel has scheduled each of them.
            os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def kill(self, number: int) -> None:
        """As a power cut does, but for what the system has written."""
        self.signal(number, signal.SIGKILL)
        self.wait_ended(number)

    def terminate(self, number: int) -> None:
        self.signal(number, signal.SIGTERM)
        self.wait_ended(number)

    def wait_ended(self, number: int) -> int:
        """The process's exit code."""
        node = (self.nodes | self.stateless)[number]
        assert node.process is not None
        code = node.process.wait(PATIENCE)
        node.process = None
        return code

    def lose_disk(self, number: int) -> None:
        shutil.rmtree(self.nodes[number].folder / "data")

    def copy_folder(self, number: int, of: int | None = None) -> None:
        """Copies a node's data, as a backup does or for another node to run on."""
        to = self.node(of).folder / "data" if of else self.nodes[number].folder / "copy"
        shutil.rmtree(to, ignore_errors=True)
        shutil.copytree(self.nodes[number].folder / "data", to)

    def restore_folder(self, number: int, way: copying.Way = copying.new_folder) -> None:
        """Puts the last copy of a node's data in their place."""
        way(self.nodes[number].folder / "copy", self.nodes[number].folder / "data")
        shutil.rmtree(self.nodes[number].folder / "copy", ignore_errors=True)

    def running(self) -> list[Node]:
        return [node for node in self.nodes.values() if node.process is not None]

    def conninfo(self, *numbers: int) -> str:
        """Of the nodes with these numbers, or of all that run."""
        nodes = [self.nodes[number] for number in numbers] or self.running()
        places = f"host={','.join(node.host for node in nodes)} port={','.join(str(node.sql) for node in nodes)}"
        seconds = FAILOVER_SECONDS if len(nodes) > 1 else CONNECT_SECONDS
        return f"{places} user=quiver dbname=quiver password={PASSWORD} connect_timeout={seconds}"

    def connect(self, *numbers: int) -> psycopg.Connection:
        return psycopg.connect(self.conninfo(*numbers), autocommit=True)

    def connect_follower(self, number: int, user: str = "quiver") -> psycopg.Connection:
        """A session that the follower serves itself. A busy follower passes some sessions on to the leader."""
        return waiting.until(
            f"a session on follower {number}",
            lambda: psycopg.connect(self.conninfo(number), user=user, target_session_attrs="standby", autocommit=True),
            ignoring=(psycopg.OperationalError,),
        )

    def execute(self, statement: str) -> list[tuple]:
        """The rows of a statement that may be repeated: a session ends when another node takes the lead."""
        deadline = time.monotonic() + PATIENCE
        while True:
            try:
                with self.connect() as connection:
                    cursor = connection.execute(statement)
                    return cursor.fetchall() if cursor.description else []
            except psycopg.OperationalError as error:
                # Without a SQLSTATE the connection was lost or refused; 57P01 and 57P03 are said by a node that gives up the lead.
                if error.sqlstate not in (None, "57P01", "57P03") or time.monotonic() > deadline:
                    raise
            time.sleep(0.1)

    def states(self) -> dict[int, tuple]:
        """Role, whether it is alive, and what it lacks, by the number that the cluster gave each node."""
        with self.connect() as connection:
            rows = connection.execute(
                "SELECT id, address, role, is_alive, lag, missing_objects FROM quiver.nodes WHERE id > 0 ORDER BY id"
            ).fetchall()
        return {row[0]: row[1:] for row in rows}

    def leader(self) -> int:
        """The node, by its number here, that serves sessions."""
        leaders = [address for address, role, *_ in self.states().values() if role == "leader"]
        return next(node.number for node in self.nodes.values() if leaders == [f"{node.host}:{node.rpc}"])

    def wait_for(self, what: str, holds: Callable[[], object], patience: float = PATIENCE) -> None:
        """Like `waiting.until`, but ignores errors of connections and statements, and shows the nodes' logs on failure."""
        try:
            waiting.until(what, holds, patience, ignoring=(psycopg.Error, StopIteration))
        except AssertionError as error:
            logs = (f"\n{node.number}: {(node.folder / 'log').read_text()[-1500:]}" for node in self.nodes.values())
            raise AssertionError(f"{error}{''.join(logs)}") from error

    def wait_whole(self, count: int) -> None:
        """Until there are so many replicas, alive and with everything. One of an even number waits for another before it votes."""

        def is_whole() -> bool:
            states = [state for state in self.states().values() if state[1] != "streaming"]
            learners = sum(role not in ("leader", "voter") for _, role, *_ in states)
            return (
                len(states) == count
                and learners <= 1 - count % 2
                and all(alive and not missing for *_, alive, _, missing in states)
            )

        self.wait_for(f"{count} whole nodes", is_whole)

    def number_of(self, node: int) -> int:
        """The number that the cluster has given a node."""
        place = f"{self.nodes[node].host}:{self.nodes[node].rpc}"
        return next(id for id, (address, *_) in self.states().items() if address == place)

    def replace(self, node: int) -> None:
        """The node loses its disk, and another one takes its place."""
        number = self.number_of(node)
        self.kill(node)
        self.lose_disk(node)
        self.start(node)
        self.wait_for("the old node has gone", lambda: number not in self.states())

    def stop(self) -> None:
        for node in (self.nodes | self.stateless).values():
            if node.process is not None:
                node.process.kill()
                node.process.wait(PATIENCE)


@contextlib.contextmanager
def cluster(
    binary: str,
    folder: str,
    count: int = 3,
    net: network.Network | None = None,
    options: list[str] | None = None,
    environment: dict[str, str] | None = None,
) -> Iterator[Cluster]:
    """So many nodes that vote."""
    nodes = Cluster(binary, folder, net, options, environment)
    try:
        for number in range(1, count + 1):
            nodes.start(number)
            if number == 1:
                nodes.wait_for("the first node", lambda: nodes.connect(1))
        nodes.wait_whole(count)
        yield nodes
    finally:
        nodes.stop()


def binary() -> str:
    return os.environ["QUIVER_BIN"]
