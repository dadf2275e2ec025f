"""Stores the result of each section in a JSON file, with the binaries and the machine that it comes from."""

import dataclasses
import hashlib
import json
import os
import pathlib
import platform
import re
import subprocess
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

import psutil


@dataclass(frozen=True)
class Origin:
    """The binaries and the machine of a measurement."""

    quiver_sha256: str
    sweep_sha256: str | None
    # "release", "dist" or "smoke".
    build: str
    version: str
    commit: str
    machine: str

    @staticmethod
    def of(quiver: pathlib.Path, sweep: pathlib.Path | None, build: str, commit: str | None) -> "Origin":
        version = output(str(quiver.resolve()), "--version").split()[1]
        commit = output("git", "-C", str(pathlib.Path(__file__).parent), "rev-parse", "--short=8", commit or "HEAD")
        return Origin(sha256(quiver), sha256(sweep) if sweep else None, build, version, commit, machine())

    def matches(self, other: "Origin") -> bool:
        """Whether results of both may stand on one page. A run without `sweep` agrees with any."""
        sweeps = {self.sweep_sha256, other.sweep_sha256} - {None}
        own, theirs = ((origin.quiver_sha256, origin.build, origin.machine) for origin in (self, other))
        return own == theirs and len(sweeps) <= 1

    def __str__(self) -> str:
        return (
            f"{self.build} build {self.quiver_sha256[:12]}, sweep {(self.sweep_sha256 or 'none')[:12]}, {self.machine}"
        )


def output(*command: str) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def sha256(path: pathlib.Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def machine() -> str:
    named = re.search(r"^model name\s*: (.+)$", pathlib.Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    cpu = " ".join(re.sub(r"\((R|TM)\)", "", named[1]).split()) if named else platform.machine()
    return f"{len(os.sched_getaffinity(0))} cores ({cpu}) and {psutil.virtual_memory().total / 2**30:.0f} GB of memory"


@dataclass(frozen=True)
class Record:
    origin: Origin
    date: str
    # How long the section took to measure.
    seconds: float
    # The versions of the other servers, by name.
    peers: dict[str, str]
    result: Any


class Store:
    def __init__(self, folder: pathlib.Path) -> None:
        self.folder = folder

    def save(self, name: str, record: Record) -> None:
        self.folder.mkdir(parents=True, exist_ok=True)
        # An interruption must not leave half a file under the final name.
        partial = self.folder / f"{name}.partial"
        partial.write_text(json.dumps(dataclasses.asdict(record), indent=1))
        partial.replace(self.folder / f"{name}.json")

    def load(self, names: Iterable[str]) -> dict[str, Record]:
        """The records of those sections that have one."""
        records = {}
        for name in names:
            if (path := self.folder / f"{name}.json").exists():
                fields = json.loads(path.read_text())
                records[name] = Record(**fields | {"origin": Origin(**fields["origin"])})
        return records
