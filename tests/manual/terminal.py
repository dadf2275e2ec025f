"""A reader's terminal: runs the examples of one page in order, in an empty directory.

The examples run as printed, with three substitutions. Well-known ports become free ones, so that tests can run side by
side. `cargo run` and `cargo install` use the binary under test. pip installs nothing: it succeeds only for packages
that tests/requirements.txt has already installed. The wheel's module and its pytest plugin come from the checkout.
"""

import contextlib
import os
import re
import signal
import subprocess
import sys
import sysconfig
from pathlib import Path

from harness import servers, waiting
from pages import ROOT, Example

SECONDS = 300
PORT = re.compile(r"\b(?:543\d|743\d|843\d)\b")
# A block that ends with such a line keeps its terminal, and the reader goes on in another one.
STARTS_SERVER = re.compile(r"^(?:quiver|cargo run --) (start|demo)\b.*\n\Z", re.MULTILINE)
LAST_WORDS = {"start": "quiver is ready", "demo": "fetchall())"}
# A Python block whose first line names a file is saved under that name, for later examples to use.
FILE_NAME = re.compile(r"# (\w+\.py)\n")

CARGO = """#!/bin/sh
case "$*" in
    "run -- "*) shift 2; exec quiver "$@" ;;
    "install --locked --path src/quiver") ;;
    *) echo "the manual's tests do not know: cargo $*" >&2; exit 1 ;;
esac
"""


class Terminal:
    """Keeps the working directory, exported variables and running servers from one example to the next."""

    def __init__(self, binary: str, directory: Path, ports: dict[int, int]) -> None:
        self.ports = ports
        self.servers: list[subprocess.Popen] = []
        self.private = directory / "terminal"
        self.directory = directory / "home"
        programs = self.private / "bin"
        programs.mkdir(parents=True)
        self.directory.mkdir()
        (programs / "quiver").symlink_to(Path(binary).resolve())
        (programs / "cargo").write_text(CARGO)
        (programs / "cargo").chmod(0o755)
        # Inherited variables such as QUIVER_DATA_DIR or PGHOST could lead to a server that is in use.
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("QUIVER_", "PG"))}
        self.environment = inherited | {
            "PATH": os.pathsep.join([str(programs), str(Path(sys.executable).parent), os.environ["PATH"]]),
            "PYTHONPATH": os.pathsep.join([sysconfig.get_path("purelib"), str(ROOT / "packaging" / "wheel")]),
            "PYTEST_PLUGINS": "quiver_server.pytest_plugin",
            "PIP_NO_INDEX": "1",
            "PSQLRC": os.devnull,
            "PGCLIENTENCODING": "UTF8",
            "QUIVER_LISTEN": f"127.0.0.1:{self.port(5433)}",
            "QUIVER_HTTP": f"127.0.0.1:{self.port(8433)}",
        }

    def port(self, printed: int) -> int:
        if printed not in self.ports:
            self.ports[printed] = servers.free_port()
        return self.ports[printed]

    def with_ports(self, text: str) -> str:
        return PORT.sub(lambda found: str(self.port(int(found[0]))), text)

    def run(self, example: Example) -> str:
        """Runs an example and returns its output. Fails if the example does, unless the page prints the error."""
        code = self.with_ports(example.code)
        if example.language == "sql":
            return self.sql(code, shows_error="ERROR:" in (example.output or ""))
        if example.language == "python":
            if named := FILE_NAME.match(code):
                (self.directory / named[1]).write_text(code)
                return ""
            return self.execute(["python3", "-c", code])
        return self.serve(code) if STARTS_SERVER.search(code) else self.shell(code)

    def sql(self, code: str, shows_error: bool) -> str:
        psql = ["psql", "--quiet", "-h", "127.0.0.1", "-p", str(self.port(5433)), "-U", "quiver", "quiver"]
        return self.execute([*psql, f"--set=ON_ERROR_STOP={int(not shows_error)}"], code, subprocess.STDOUT)

    def shell(self, code: str) -> str:
        state = self.private / "environment"
        output = self.execute(["bash", "-euo", "pipefail", "-c", f"{code}\nenv -0 >'{state}'"])
        self.environment = dict(entry.split("=", 1) for entry in state.read_text().split("\0") if entry)
        self.directory = Path(self.environment["PWD"])
        return output

    def execute(self, command: list[str], stdin: str = "", stderr: int = subprocess.PIPE) -> str:
        done = subprocess.run(
            command,
            check=False,
            cwd=self.directory,
            env=self.environment,
            input=stdin,
            stdout=subprocess.PIPE,
            stderr=stderr,
            text=True,
            timeout=SECONDS,
        )
        assert done.returncode == 0, f"exit status {done.returncode}\n{done.stdout}{done.stderr or ''}"
        return done.stdout

    def serve(self, code: str) -> str:
        """Starts a block that ends by running a server, and returns its output once the server is ready."""
        started = STARTS_SERVER.search(code)
        assert started, "the block starts no server"
        log = self.private / f"server-{len(self.servers)}"
        with log.open("w") as output:
            command = ["bash", "-euo", "pipefail", "-c", code]
            server = subprocess.Popen(
                command, cwd=self.directory, env=self.environment, stdout=output, stderr=output, start_new_session=True
            )
        self.servers.append(server)
        ready = LAST_WORDS[started[1]]
        waiting.until("the server starts", lambda: server.poll() is not None or ready in log.read_text(), SECONDS)
        assert ready in log.read_text(), f"no server started:\n{log.read_text()}"
        return log.read_text()

    def close(self) -> None:
        for server in self.servers:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(server.pid, signal.SIGKILL)
            server.wait()
