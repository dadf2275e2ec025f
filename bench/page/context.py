"""What the sections share during a run: the options, the WordNet set, and two servers that have it loaded."""

import contextlib
import functools
import pathlib
import statistics
import tempfile
import time
import traceback
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import TypedDict, TypeVar

import wire
from datasets import WordNet
from harness import servers

QUIVER, PGVECTOR = "Quiver", "pgvector"
POSTGRESQL_SETTINGS = {"shared_buffers": "4GB", "maintenance_work_mem": "2GB", "max_wal_size": "8GB"}
TURNS = 3
SMOKE_ROWS, SMOKE_QUERIES = 3_000, 20

Size = TypeVar("Size")
Figures = Mapping[str, float]


@dataclass(frozen=True)
class Options:
    quiver: str
    sweep: pathlib.Path | None
    wordnet: pathlib.Path
    # The length of one timed run.
    seconds: float
    libraries: list[str]
    has_all_filters: bool
    is_smoke: bool


class Load(TypedDict):
    """What it took to load WordNet into one server."""

    copy_seconds: float
    index_seconds: float
    later_seconds: float
    bytes: int


class SharedServers:
    """Quiver and pgvector with the indexed table `words`. pgvector's build is the longest step of a run."""

    def __init__(self, context: "Context", running: contextlib.ExitStack) -> None:
        self.binary = context.options.quiver
        self.folder = running.enter_context(tempfile.TemporaryDirectory(prefix="quiver-"))
        self.quiver_process = running.enter_context(contextlib.ExitStack())
        self.servers = {QUIVER: self.start_quiver(), PGVECTOR: running.enter_context(context.postgresql())}
        chunks = wire.copied(context.words)
        self.loads = {name: load(server, chunks) for name, server in self.servers.items()}

    def start_quiver(self) -> servers.Server:
        return self.quiver_process.enter_context(servers.quiver(self.binary, self.folder))

    def restart_quiver(self) -> servers.Server:
        self.quiver_process.close()
        self.servers[QUIVER] = self.start_quiver()
        return self.servers[QUIVER]


def load(server: servers.Server, chunks: list[bytes]) -> Load:
    with wire.connect(server.url()) as connection:
        begun = time.perf_counter()
        times = wire.load(connection, chunks)
        later = time.perf_counter() - begun - times["all_s"] + wire.settle(server.pid)
        # PostgreSQL would otherwise write its buffers while the other server is measured.
        connection.execute("CHECKPOINT")
        [(size,)] = connection.execute("SELECT pg_total_relation_size('words')").fetchall()
    return {"copy_seconds": times["copy_s"], "index_seconds": times["index_s"], "later_seconds": later, "bytes": size}


class Context:
    def __init__(self, options: Options) -> None:
        self.options = options
        self.turns = self.size(TURNS, smoke=1)
        # The versions of the other servers that have been started, by name.
        self.peers: dict[str, str] = {}
        self.running = contextlib.ExitStack()
        self.shared: SharedServers | Exception | None = None

    def size(self, full: Size, *, smoke: Size) -> Size:
        return smoke if self.options.is_smoke else full

    @functools.cached_property
    def words(self) -> WordNet:
        words = WordNet(self.options.wordnet)
        return words.sample(SMOKE_ROWS, SMOKE_QUERIES) if self.options.is_smoke else words

    @property
    def sweep(self) -> pathlib.Path:
        if self.options.sweep is None:
            raise RuntimeError("this section needs --sweep")
        return self.options.sweep

    @contextlib.contextmanager
    def postgresql(self, **settings: str) -> Iterator[servers.Server]:
        """An empty server with pgvector, of the one version and configuration that the page names."""
        with servers.pgvector("pginstall18", **POSTGRESQL_SETTINGS, **settings) as server:
            with wire.connect(server.url()) as connection:
                sql = "SELECT current_setting('server_version'), extversion FROM pg_extension WHERE extname = 'vector'"
                [(self.peers["PostgreSQL"], self.peers[PGVECTOR])] = connection.execute(sql).fetchall()
            yield server

    def shared_servers(self) -> SharedServers:
        """Starts and loads the servers on first use. A section that changes their table must stop them afterwards."""
        if self.shared is None:
            try:
                self.shared = SharedServers(self, self.running)
            except Exception as error:  # noqa: BLE001 - kept, so that each section does not repeat a slow failure
                self.shared = error
        if isinstance(self.shared, Exception):
            raise self.shared
        return self.shared

    def stop_shared_servers(self) -> None:
        self.shared = None
        try:
            self.running.close()
        except Exception:  # noqa: BLE001 - a crashed server has already failed the section that used it
            traceback.print_exc()

    def in_turns(self, runs: Mapping[str, Callable[[], Figures]]) -> dict[str, dict[str, float]]:
        """The median of each figure of each run. The runs alternate, because the speed of a machine drifts."""
        turns = [{name: run() for name, run in runs.items()} for _ in range(self.turns)]
        return {
            name: {figure: statistics.median(turn[name][figure] for turn in turns) for figure in turns[0][name]}
            for name in runs
        }
