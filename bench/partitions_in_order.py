"""Measures queries for the newest or oldest rows of a table that has a partition for each day, beside PostgreSQL 18.

    target/bench/bin/python bench/partitions_in_order.py BINARY… [--days 200]

Each line gives the median latency of a prepared statement. The run fails if an answer differs from PostgreSQL's.
"""

import argparse
import contextlib
import datetime
import statistics
import time

import psycopg
import wire
from harness import servers

EXECUTIONS, ROWS_PER_DAY = 200, 288
FIRST_DAY = datetime.date(2026, 1, 1)
# Tools such as pg_partman create partitions ahead of time.
EMPTY_DAYS = 4
QUERIES = [
    "SELECT * FROM events ORDER BY at DESC LIMIT 20",
    "SELECT * FROM events WHERE account = 7 ORDER BY at DESC LIMIT 20",
    "SELECT * FROM events WHERE account = 7 ORDER BY at DESC LIMIT 100",
    "SELECT * FROM events WHERE at > '2026-02-01' ORDER BY at, id LIMIT 20",
    "SELECT * FROM events ORDER BY at LIMIT 20 OFFSET 1000",
    "SELECT max(at) FROM events",
]


def load(connection: psycopg.Connection, days: int) -> None:
    columns = "at timestamp, id bigint, account int, body text, PRIMARY KEY (at, id)"
    connection.execute(f"CREATE TABLE events ({columns}) PARTITION BY RANGE (at)")
    connection.execute("CREATE INDEX ON events (account, at)")
    for day in range(days + EMPTY_DAYS):
        first, end = (FIRST_DAY + datetime.timedelta(days=it) for it in (day, day + 1))
        connection.execute(f"CREATE TABLE events_{day} PARTITION OF events FOR VALUES FROM ('{first}') TO ('{end}')")
    connection.execute(
        f"""INSERT INTO events SELECT timestamp '{FIRST_DAY}' + i * interval '5 minutes', i, i % 50, md5(i::text)
            FROM generate_series(0, {days * ROWS_PER_DAY - 1}) i"""
    )
    connection.execute("VACUUM ANALYZE")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binaries", nargs="+", metavar="BINARY")
    parser.add_argument("--days", type=int, default=200)
    options = parser.parse_args()
    with contextlib.ExitStack() as stack:
        started = {"PostgreSQL": stack.enter_context(servers.pgvector("pginstall18"))}
        started |= {binary: stack.enter_context(servers.quiver(binary)) for binary in options.binaries}
        connections = {name: stack.enter_context(wire.connect(server.url())) for name, server in started.items()}
        for name, connection in connections.items():
            load(connection, options.days)
            wire.settle(started[name].pid)
        for query in QUERIES:
            print(query)
            expected = connections["PostgreSQL"].execute(query).fetchall()
            for name, connection in connections.items():
                seconds = []
                for _ in range(EXECUTIONS):
                    begun = time.perf_counter()
                    rows = connection.execute(query, prepare=True).fetchall()
                    seconds.append(time.perf_counter() - begun)
                    if rows != expected:
                        raise SystemExit(f"{name} answers differently from PostgreSQL")
                print(f"{statistics.median(seconds) * 1e3:10.2f} ms  {name}", flush=True)


if __name__ == "__main__":
    main()
