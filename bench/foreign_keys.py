"""Foreign keys beside PostgreSQL, in one run: rows that refer to others, deletes that cascade, TPC-B with and without them.

    target/bench/bin/python bench/foreign_keys.py PROGRAM

The servers take turns. Prints the median of each figure, and what Quiver's is to PostgreSQL's.
"""

import argparse
import contextlib
import statistics
import time

import pgbench
import wire
from harness import servers

PARENTS, CHILDREN, DELETED = 100_000, 1_000_000, 10_000
TURNS, SECONDS, CLIENTS, SCALE = 3, 5, 4, 10


def load(server: servers.Server) -> dict[str, float]:
    """Seconds that it takes to load rows that refer to others, and to delete some of those with all that refer to them."""
    with contextlib.closing(wire.connect(server.url())) as connection:
        connection.execute("DROP TABLE IF EXISTS child, parent")
        connection.execute("CREATE TABLE parent (id int PRIMARY KEY)")
        connection.execute(f"INSERT INTO parent SELECT g FROM generate_series(1, {PARENTS}) g")
        references = "REFERENCES parent ON DELETE CASCADE"
        connection.execute(f"CREATE TABLE child (id int PRIMARY KEY, parent int {references}, note text)")
        connection.execute("CREATE INDEX ON child (parent)")
        rows = "".join(f"{i}\t{i % PARENTS + 1}\tnote {i}\n" for i in range(CHILDREN))
        begun = time.perf_counter()
        with connection.cursor().copy("COPY child FROM STDIN") as copy:
            copy.write(rows)
        loaded = time.perf_counter()
        connection.execute("VACUUM ANALYZE child")
        deleting = time.perf_counter()
        connection.execute(f"DELETE FROM parent WHERE id <= {DELETED}")
        deleted = time.perf_counter()
        left = connection.execute("SELECT count(*) FROM child").fetchone()
        assert left == (CHILDREN - DELETED * (CHILDREN // PARENTS),), left
        return {
            f"COPY of {CHILDREN:,} rows that refer to {PARENTS:,}, s": loaded - begun,
            f"DELETE of {DELETED:,} rows with 10 that refer to each, s": deleted - deleting,
        }


def tpc_b(server: servers.Server, with_keys: bool, mode: str) -> float:
    """Transactions a second."""
    pgbench.tpc_b_tables(server, SCALE, with_keys)
    return pgbench.speed(server, mode, CLIENTS, SECONDS)


KINDS = [(mode, keys) for mode in ["simple", "prepared"] for keys in [False, True]]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", help="a quiver binary")
    arguments = parser.parse_args()
    settings = {"shared_buffers": "2GB", "max_wal_size": "8GB"}
    with servers.quiver(arguments.program) as quiver, servers.pgvector(**settings) as postgresql:
        both = [quiver, postgresql]
        turns = [[load(server) for server in both] for _ in range(TURNS)]
        for name in turns[0][0]:
            report(name, [[turn[at][name] for turn in turns] for at in range(2)])
        for mode, keys in KINDS:
            speeds = [[tpc_b(server, keys, mode) for server in both] for _ in range(TURNS)]
            name = f"TPC-B, {CLIENTS} clients, {mode}, {'with' if keys else 'without'} foreign keys, 1/s"
            report(name, [[speed[at] for speed in speeds] for at in range(2)])


def report(name: str, values: list[list[float]]) -> None:
    ours, theirs = (statistics.median(it) for it in values)
    print(f"{name:70} {ours:10,.2f} {theirs:10,.2f}  ratio {ours / theirs:.2f}", flush=True)


main()
