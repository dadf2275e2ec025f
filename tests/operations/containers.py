"""Runs the commands of containers as processes, because the tests have no container engine.

Each has its own network namespace and its own /etc/hosts, so ports and host names stay as they are. Only the paths of volumes are replaced.
"""

import contextlib
import json
import os
import pathlib
import re
import subprocess

from harness import network, nodes
from programs import PACKAGING, TOOLS, running

DOCKERFILE = PACKAGING / "docker" / "Dockerfile"


def instructions(name: str) -> list[str]:
    """The arguments of the Dockerfile's instructions of one kind."""
    return re.findall(rf"^{name} (.*)", DOCKERFILE.read_text(), re.MULTILINE)


ENTRYPOINT = json.loads(instructions("ENTRYPOINT")[0])
ENVIRONMENT = dict(pair.split("=") for pair in instructions("ENV")[0].split())
HEALTHCHECK = json.loads(instructions("HEALTHCHECK")[0].partition("CMD")[2])


class Hosts(contextlib.ExitStack):
    """Hosts by name, which reach only each other and the test."""

    def __init__(self, folder: pathlib.Path, names: list[str]) -> None:
        super().__init__()
        self.folder, self.numbers = folder, {name: number for number, name in enumerate(names, 1)}
        self.network = self.enter_context(network.network(len(names)))
        lines = "".join(f"{self.address(name)} {name}\n" for name in names)
        (folder / "hosts").write_text(f"127.0.0.1 localhost\n{lines}")
        (folder / "bin").mkdir()
        (folder / "bin" / "quiver").symlink_to(os.path.abspath(nodes.binary()))

    def address(self, name: str) -> str:
        return self.network.address(self.numbers[name])

    def start(self, name: str, command: list[str], variables: dict, volumes: dict) -> subprocess.Popen:
        """Starts a command. `volumes` has the directory for each mount point."""

        def mounted(text: str) -> str:
            for point, directory in volumes.items():
                directory.mkdir(parents=True, exist_ok=True)
                text = re.sub(rf"(?<![^ =]){point}\b", str(directory), text)
            return text

        environment = {key: mounted(value) for key, value in variables.items()}
        environment["PATH"] = f"{self.folder / 'bin'}:{TOOLS}:{os.environ['PATH']}"
        with_names = ["unshare", "--mount", "sh", "-c", 'mount --bind hosts /etc/hosts && exec "$@"', "sh"]
        whole = [*self.network.command(self.numbers[name]), *with_names, *map(mounted, command)]
        return self.enter_context(running(whole, self.folder / f"{name}.log", env=environment, cwd=self.folder))

    def is_healthy(self, name: str) -> bool:
        return self.start(name, HEALTHCHECK, {}, {}).wait() == 0
