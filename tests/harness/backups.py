"""Backups of a cluster that is hurt meanwhile: each is restored elsewhere and compared with what clients were told before and after its moment."""

import pathlib
import random
import subprocess
import threading
import time

import psycopg

from harness import cargo, lineage, nodes, servers
from harness.history import Event
from harness.workload import ACCOUNTS, BALANCE, Workload

# Registers that a restored backup is asked for: the newest, and as many older ones.
REGISTERS = 20


class Backups:
    """Makes a backup every so many seconds until it is told to stop."""

    def __init__(
        self, cluster: nodes.Cluster, load: Workload, clones: lineage.Lineage, folder: pathlib.Path, pause: float
    ) -> None:
        self.clones = clones
        self.cluster, self.load, self.folder, self.pause = cluster, load, folder, pause
        self.done, self.failed, self.wrong = 0, 0, list[str]()
        self.over, self.dice = threading.Event(), random.Random(load.seed)
        self.thread = threading.Thread(target=self._run)

    def start(self) -> None:
        self.thread.start()

    def finish(self) -> None:
        self.over.set()
        self.thread.join()
        assert not self.wrong, self.wrong[:5]
        assert self.done, f"no backup was made, {self.failed} failed"

    def _run(self) -> None:
        while not self.over.wait(self.pause):
            self._take()
        if not self.done:
            self._take()

    def _take(self) -> None:
        added, begun = set(self.load.added), time.monotonic()
        cloned, delivered = self.clones.acknowledged, self.clones.delivered
        try:
            # The place is one for all nodes, whichever leads.
            with self.cluster.connect() as connection:
                row = connection.execute(f"BACKUP TO '{self.folder}/place'").fetchone()
        except psycopg.Error:
            self.failed += 1
            return
        try:
            self._compare(str((row or [""])[0]), added, cloned, delivered, begun)
            self.done += 1
        except (AssertionError, RuntimeError, psycopg.Error, subprocess.SubprocessError) as error:
            self.wrong.append(f"backup {row}: {error}")

    def _compare(self, name: str, added: set[int], cloned: int, delivered: int, begun: float) -> None:
        ended = time.monotonic()
        newest = self.load.newest_register()
        asked = {*range(max(0, newest - REGISTERS), newest + 1)}
        asked |= {self.dice.randrange(newest + 1) for _ in range(REGISTERS)}
        restored = self.folder / name
        command = [
            nodes.binary(),
            "restore",
            f"{self.folder}/place",
            "--data-dir",
            f"{restored}/data",
            "--backup",
            name,
        ]
        run = subprocess.run(command, check=False, capture_output=True, text=True, timeout=nodes.PATIENCE)
        assert run.returncode == 0, run.stderr
        with (
            servers.quiver(nodes.binary(), str(restored), has_nodes=False) as server,
            psycopg.connect(host=server.host, port=server.port, user="quiver", dbname="quiver") as connection,
            psycopg.connect(host=server.host, port=server.port, user="quiver", dbname=lineage.DATABASE) as clones,
            psycopg.connect(host=server.host, port=server.port, user="quiver", dbname=cargo.DATABASE) as imports,
        ):
            lineage.check(clones, cloned)
            cargo.check(imports, delivered)
            found = [row[0] for row in connection.execute("SELECT id FROM added")]
            total = connection.execute("SELECT sum(balance) FROM accounts").fetchone()
            registers: dict[int, int] = dict(connection.execute("SELECT key, value FROM registers").fetchall())
        assert len(found) == len(set(found)), "a row is there twice"
        assert added <= set(found), f"{len(added - set(found))} rows that were acknowledged before it are missing"
        assert total == (ACCOUNTS * BALANCE,), f"half a transfer is in it: {total}"
        # It is as good as a read of each register at its moment.
        self.load.events += [Event(key, "read", registers.get(key), begun, ended) for key in asked]
        subprocess.run(["rm", "-r", restored], check=True)

    def summary(self) -> str:
        return f"{self.done} backups restored and compared, {self.failed} ended by a fault"
