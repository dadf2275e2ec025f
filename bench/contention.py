"""Clients that compete for rows, beside PostgreSQL in one run: workers that drain a queue, and a backfill beside a busy row.

    target/bench/bin/python bench/contention.py PROGRAM

Each worker claims the oldest job with FOR UPDATE SKIP LOCKED and marks it as done, in one statement. The backfill updates every row of
a table, first alone and then while another client updates one of these rows 100 times a second.
"""

import argparse
import contextlib
import multiprocessing
import statistics
import threading
import time

import wire
from harness import servers

WORKERS, TURNS = 8, 3
CLAIM = """UPDATE job SET runs = runs + 1, state = 'done'
WHERE id = (SELECT id FROM job WHERE state = 'ready' ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED) RETURNING id"""


def work(url: str) -> None:
    with contextlib.closing(wire.connect(url)) as connection:
        while connection.execute(CLAIM, prepare=True).fetchone():
            pass


def drain(server: servers.Server, jobs: int) -> float:
    """Returns the number of jobs per second."""
    with contextlib.closing(wire.connect(server.url())) as connection:
        connection.execute("DROP TABLE IF EXISTS job")
        connection.execute("CREATE TABLE job (id int PRIMARY KEY, state text, runs int)")
        connection.execute("CREATE INDEX ON job (id) WHERE state = 'ready'")
        connection.execute(f"INSERT INTO job SELECT g, 'ready', 0 FROM generate_series(1, {jobs}) g")
        connection.execute("VACUUM ANALYZE job")
        with multiprocessing.Pool(WORKERS) as workers:
            begun = time.perf_counter()
            workers.map(work, [server.url()] * WORKERS, chunksize=1)
            seconds = time.perf_counter() - begun
        runs = connection.execute("SELECT min(runs), max(runs) FROM job").fetchone()
        assert runs == (1, 1), runs
        return jobs / seconds


def keep_busy(url: str, row: int, stop: threading.Event) -> None:
    with contextlib.closing(wire.connect(url)) as connection:
        while not stop.wait(0.01):
            connection.execute(f"UPDATE doc SET views = views + 1 WHERE id = {row}")


def backfill(server: servers.Server, rows: int, is_busy: bool) -> float:
    """Returns the seconds that the backfill takes."""
    with contextlib.closing(wire.connect(server.url())) as connection:
        connection.execute("DROP TABLE IF EXISTS doc")
        connection.execute("CREATE TABLE doc (id int PRIMARY KEY, views int, digest text)")
        connection.execute(f"INSERT INTO doc SELECT g, 0 FROM generate_series(1, {rows}) g")
        connection.execute("VACUUM ANALYZE doc")
        stop = threading.Event()
        other = threading.Thread(target=keep_busy, args=(server.url(), rows * 9 // 10, stop))
        if not is_busy:
            stop.set()
        other.start()
        try:
            begun = time.perf_counter()
            updated = connection.execute("UPDATE doc SET digest = md5(id::text)").rowcount
            seconds = time.perf_counter() - begun
        finally:
            stop.set()
            other.join()
        assert updated == rows, updated
        return seconds


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", help="a quiver binary")
    parser.add_argument("--jobs", type=int, default=100_000, help="the length of the queue")
    parser.add_argument("--rows", type=int, default=500_000, help="the rows of the backfill")
    arguments = parser.parse_args()
    with servers.quiver(arguments.program) as quiver, servers.pgvector(shared_buffers="2GB") as postgresql:
        both = [quiver, postgresql]
        print(f"{'':45} {'Quiver':>10} {'PostgreSQL':>10}")
        report(f"{WORKERS} workers, jobs/s", [[drain(server, arguments.jobs) for server in both]])
        for name, is_busy in [("backfill alone, s", False), ("backfill beside a busy row, s", True)]:
            report(name, [[backfill(server, arguments.rows, is_busy) for server in both] for _ in range(TURNS)])


def report(name: str, turns: list[list[float]]) -> None:
    ours, theirs = (statistics.median(values) for values in zip(*turns, strict=True))
    print(f"{name:45} {ours:10,.2f} {theirs:10,.2f}  ratio {ours / theirs:.2f}", flush=True)


if __name__ == "__main__":
    main()
