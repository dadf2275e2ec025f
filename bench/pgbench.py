"""Speeds by pgbench, whose clients take little of the two cores: statements a second of 1 and 8 clients."""

import os
import pathlib
import re
import subprocess
import tempfile

import wire
from harness import servers

TPS = re.compile(r"^tps = ([0-9.]+)", re.MULTILINE)
FAILED = re.compile(r"number of failed transactions: ([1-9][0-9]*)")
SEARCH = "SELECT id FROM words ORDER BY embedding <-> {vector} LIMIT 10;\n"
LITERALS = 64


def table_of_queries(server, data) -> None:
    with wire.connect(server.url()) as connection:
        connection.execute("DROP TABLE IF EXISTS queries")
        connection.execute("CREATE TABLE queries (id int PRIMARY KEY, embedding vector(384))")
        rows = [(i + 1, wire.Vector(row)) for i, row in enumerate(data.queries)]
        connection.cursor().executemany("INSERT INTO queries VALUES (%s, %b)", rows)
        connection.execute("VACUUM ANALYZE queries")


def from_table(data) -> list[str]:
    """A script that takes its vector from the table of queries."""
    vector = "(SELECT embedding FROM queries WHERE id = :q)"
    return [f"\\set q random(1, {len(data.queries)})\n" + SEARCH.format(vector=vector)]


def literals(data) -> list[str]:
    """Scripts with a vector each, written out."""
    text = lambda row: "'[" + ",".join(repr(float(it)) for it in row) + "]'"
    return [SEARCH.format(vector=text(row)) for row in data.queries[:LITERALS]]


def run(server, scripts: list[str], mode: str, clients: int, seconds: float, ef: int = 40) -> dict:
    with tempfile.TemporaryDirectory() as folder:
        options = []
        for place, script in enumerate(scripts):
            path = pathlib.Path(folder) / f"{place}.sql"
            path.write_text(script)
            options += ["-f", str(path)]
        return {"qps": speed(server, mode, clients, seconds, *options, settings=f"-c hnsw.ef_search={ef}")}


def speed(server: servers.Server, mode: str, clients: int, seconds: float, *options: str, settings: str = "") -> float:
    """Runs of a script a second: of TPC-B's, if the options name none."""
    threads, seconds = str(min(clients, 2)), max(1, int(seconds))
    said = call(server, "-n", "-M", mode, "-c", str(clients), "-j", threads, "-T", str(seconds), *options, settings=settings)
    found = TPS.search(said)
    assert found, said
    return float(found[1])


def call(server: servers.Server, *options: str, settings: str = "") -> str:
    environment = os.environ | server.environment | {"PGOPTIONS": settings}
    done = subprocess.run(["pgbench", *options], env=environment, capture_output=True, text=True, check=False)
    if done.returncode or FAILED.search(done.stdout):
        raise RuntimeError(f"pgbench failed:\n{done.stdout}{done.stderr}")
    return done.stdout


def tpc_b_tables(server: servers.Server, scale: int, with_keys: bool) -> None:
    call(server, "-i", "-q", "-s", str(scale), *(["--foreign-keys"] if with_keys else []))
