"""The reference names every command, flag, setting, metric, view and function that exists, and none that does not."""

import contextlib
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pages
import psycopg
import pytest
from harness import needs, servers, waiting
from terminal import Terminal

SOURCE = pages.ROOT / "src"
FLAG = re.compile(r"--[a-z][a-z-]*")
FLAG_IN_HELP = re.compile(r"^ {2,6}(?:-\w, )?(--[a-z-]+)", re.MULTILINE)


def reference(name: str) -> str:
    return (pages.ROOT / "docs" / "reference" / f"{name}.md").read_text()


def first_cells(text: str) -> str:
    """The first column of all tables. A name that is only mentioned in passing does not count as documented."""
    return "\n".join(re.findall(r"^\| (.*?) \|", text, re.MULTILINE))


def quoted(text: str) -> set[str]:
    return set(re.findall(r"`([^`\n]+)`", text))


def found_in_source(pattern: str) -> set[str]:
    """What a pattern matches in the server's code, without its tests."""
    found: set[str] = set()
    for path in SOURCE.glob("*/src/**/*.rs"):
        if not any(part.startswith("test") for part in path.relative_to(SOURCE).parts):
            found.update(re.findall(pattern, path.read_text().partition("#[cfg(test)]\nmod tests {")[0]))
    return found


def help_of(binary: str, *command: str) -> str:
    return subprocess.run([binary, *command, "--help"], check=True, capture_output=True, text=True).stdout


@pytest.fixture(scope="module")
def commands(binary: str) -> list[str]:
    listed = help_of(binary).partition("Commands:\n")[2].partition("\n\n")[0]
    return [name for name in re.findall(r"^  (\w[\w-]*)", listed, re.MULTILINE) if name != "help"]


@pytest.fixture(scope="module")
def connection(binary: str) -> Iterator[psycopg.Connection]:
    with servers.quiver(binary) as server, psycopg.connect(server.url(), autocommit=True) as opened:
        yield opened


def test_commands(commands: list[str]) -> None:
    assert set(re.findall(r"^## quiver (\S+)$", reference("command-line"), re.MULTILINE)) == set(commands)


def test_flags(binary: str, commands: list[str]) -> None:
    page = reference("command-line")
    of_servers = set(FLAG_IN_HELP.findall(help_of(binary, "start")))
    for command in commands:
        flags = set(FLAG_IN_HELP.findall(help_of(binary, command))) - {"--help"}
        # Several commands take all flags of `quiver start`, which the page lists once.
        own = flags if command == "start" else flags - of_servers
        assert set(FLAG.findall(first_cells(pages.section(page, f"quiver {command}")))) == own, command


def test_keys_of_the_configuration_file(binary: str, tmp_path: Path) -> None:
    config = tmp_path / "quiver.toml"
    config.write_text("no-such-key = 1\n")
    command = [binary, "start", "--config", str(config)]
    refusal = subprocess.run(command, check=False, capture_output=True, text=True, timeout=waiting.PATIENCE).stderr
    keys = quoted(refusal.partition("expected one of")[2])
    assert "data-dir" in keys, refusal
    documented = {cell.split()[0].removeprefix("--") for cell in quoted(first_cells(reference("command-line")))}
    assert keys - documented == set()


def test_settings(connection: psycopg.Connection) -> None:
    page = reference("settings")
    documented = quoted(first_cells(page)) | quoted(pages.section(page, "Settings without effect"))
    assert documented == {name for name, *_ in connection.execute("SHOW ALL")}


def test_defaults_of_settings(connection: psycopg.Connection) -> None:
    rows = re.findall(r"^\| (`.*?`) \| `([^`]*)` \|", reference("settings"), re.MULTILINE)
    documented = {name: default for names, default in rows for name in quoted(names)}
    assert "hnsw.ef_search" in documented
    actual = {name: value for name, value, _ in connection.execute("SHOW ALL")}
    assert documented == {name: actual[name] for name in documented}


def served_metrics(binary: str, directory: Path) -> set[str]:
    """The metrics of a leader that archives its log, and of a query node."""
    start = "quiver start --object-store file://$PWD/store"
    with contextlib.closing(Terminal(binary, directory, {})) as terminal:
        for options in [
            "--rpc 127.0.0.1:7433 --archive $PWD/archive",
            "--role query --data-dir query --http 127.0.0.1:8434 --rpc 127.0.0.1:7434 --join 127.0.0.1:7433",
        ]:
            terminal.serve(terminal.with_ports(f"{start} {options}\n"))
        text = terminal.shell(terminal.with_ports("curl -sf 127.0.0.1:8433/metrics 127.0.0.1:8434/metrics"))
    return set(re.findall(r"^# TYPE (\w+)", text, re.MULTILINE))


@needs.program("curl")
def test_metrics(binary: str, tmp_path: Path) -> None:
    # The source adds the metrics that a node reports only in some states.
    existing = served_metrics(binary, tmp_path) | found_in_source(r'"(quiver_[a-z_]*[a-z])"')
    assert {name for name in quoted(first_cells(reference("metrics"))) if name.startswith("quiver_")} == existing


def test_views_and_their_columns(connection: psycopg.Connection) -> None:
    # The views are not in pg_class, so their names come from the code that resolves them.
    resolver = (SOURCE / "pg-catalog/src/table.rs").read_text().partition('Some("quiver") =>')[2]
    views = set(re.findall(r'"(\w+)" =>', resolver.partition("_ =>")[0]))
    page = reference("views-and-functions")
    assert set(re.findall(r"^## quiver\.(\w+)$", page, re.MULTILINE)) == views
    assert "nodes" in views
    for view in views:
        columns = {column.name for column in connection.execute(f"SELECT * FROM quiver.{view}").description or []}
        assert quoted(first_cells(pages.section(page, f"quiver.{view}"))) == columns, view


def test_functions() -> None:
    functions = found_in_source(r'Function::\w+\(\s*"(quiver\.\w+)"')
    assert "quiver.drain_node" in functions
    assert set(re.findall(r"`(quiver\.\w+)\(", first_cells(reference("views-and-functions")))) == functions
