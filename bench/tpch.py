"""Loads and times tpch.sql. Rows come from tpchgen-cli."""

import pathlib
import subprocess
import sys
import time

import psycopg

SCALE = 0.2
TABLES, *QUERIES = pathlib.Path(__file__).with_suffix(".sql").read_text().split("\n\n")


def generate(folder: pathlib.Path, scale: float = SCALE) -> None:
    """Writes a CSV file for each table."""
    program = pathlib.Path(sys.executable).with_name("tpchgen-cli")
    subprocess.run(
        [program, "csv", f"--scale-factor={scale}", f"--output-dir={folder}"], check=True, capture_output=True
    )


def load(connection: psycopg.Connection, folder: pathlib.Path, shards: int | None = None) -> float:
    """Makes the tables anew. Returns the rows a second that COPY took."""
    files = sorted(folder.glob("*.csv"))
    connection.execute(f"DROP TABLE IF EXISTS {', '.join(file.stem for file in files)}")
    connection.execute(TABLES.replace(");", f") WITH (shards = {shards});") if shards else TABLES)
    rows, begun = 0, time.perf_counter()
    for file in files:
        cursor = connection.cursor()
        with cursor.copy(f"COPY {file.stem} FROM STDIN (FORMAT csv, HEADER)") as copy:
            copy.write(file.read_bytes())
        rows += cursor.rowcount
    speed = rows / (time.perf_counter() - begun)
    connection.execute("VACUUM ANALYZE")
    return speed


def speed(connection: psycopg.Connection, query: str) -> float:
    """Runs a second, by one run."""
    begun = time.perf_counter()
    connection.execute(query).fetchall()
    return 1 / (time.perf_counter() - begun)
