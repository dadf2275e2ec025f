"""The section on following a publisher, beside a PostgreSQL subscriber with the same index."""

import contextlib
import functools
import time
from collections.abc import Callable
from typing import TypedDict

import psycopg
import wire
from harness import servers

from page.context import PGVECTOR, QUIVER, Context
from page.markdown import number, paragraph, ratio, table
from page.section import Section

# `wire.copied` makes chunks of this many rows.
CHUNK_ROWS = 500
POLL_SECONDS, PATIENCE_SECONDS = 0.01, 600
TABLES = f"{wire.TABLE}; CREATE TABLE events (id int PRIMARY KEY, note text); CREATE TABLE marks (id int PRIMARY KEY)"
SMALL_TRANSACTIONS = """DO $$ BEGIN FOR n IN 1 .. {pairs} LOOP
    INSERT INTO events VALUES (n, 'new'); COMMIT;
    UPDATE events SET note = 'seen' WHERE id = (n + 1) / 2; COMMIT;
END LOOP; END $$"""


class Times(TypedDict):
    visible: float
    later: float


class Result(TypedDict):
    rows: int
    transactions: int
    # By task, and then by subscriber.
    seconds: dict[str, dict[str, Times]]


def follow(server: servers.Server, statement: str, is_done: str) -> Times:
    """Starts the subscription with a statement, and disables it when the query `is_done` has found a row."""
    with wire.connect(server.url()) as connection:
        begun = time.perf_counter()
        connection.execute(statement)
        while not connection.execute(is_done).fetchall():
            if time.perf_counter() - begun > PATIENCE_SECONDS:
                raise TimeoutError(is_done)
            time.sleep(POLL_SECONDS)
        times = Times(visible=time.perf_counter() - begun, later=wire.settle(server.pid))
        connection.execute("ALTER SUBSCRIPTION sub DISABLE")
        connection.execute("CHECKPOINT")
    return times


def insert_rows(source: psycopg.Connection, chunks: list[bytes]) -> None:
    for chunk in chunks:
        wire.copy(source, [chunk])


def measure(context: Context) -> Result:
    count, transactions = context.size((20, 50_000), smoke=(1, 200))
    chunks = wire.copied(context.words)
    with contextlib.ExitStack() as stack:
        publisher = stack.enter_context(context.postgresql(wal_level="logical", synchronous_commit="off"))
        subscribers = {
            QUIVER: stack.enter_context(servers.quiver(context.options.quiver)),
            # PostgreSQL otherwise waits up to five seconds before it starts a worker.
            PGVECTOR: stack.enter_context(context.postgresql(wal_retrieve_retry_interval="10ms")),
        }
        source = stack.enter_context(wire.connect(publisher.url()))
        source.execute(f"{TABLES}; CREATE PUBLICATION pub FOR ALL TABLES")
        insert_rows(source, chunks[:count])
        source.execute("CHECKPOINT")
        seconds: dict[str, dict[str, Times]] = {"initial copy": {}}
        for name, server in subscribers.items():
            with wire.connect(server.url()) as connection:
                connection.execute(f"{TABLES}; {wire.INDEX}")
            create = f"CREATE SUBSCRIPTION sub CONNECTION '{publisher.url()}' PUBLICATION pub"
            create += f" WITH (slot_name = '{name.lower()}')"
            seconds["initial copy"][name] = follow(server, create, "SELECT 1 FROM words LIMIT 1")
        backlogs: dict[str, Callable[[], object]] = {
            "stream of vectors": functools.partial(insert_rows, source, chunks[count : 2 * count]),
            "small transactions": lambda: source.execute(SMALL_TRANSACTIONS.format(pairs=transactions // 2)),
        }
        for mark, (task, write) in enumerate(backlogs.items()):
            write()
            source.execute(f"INSERT INTO marks VALUES ({mark})")
            source.execute("CHECKPOINT")
            enable, is_done = "ALTER SUBSCRIPTION sub ENABLE", f"SELECT 1 FROM marks WHERE id = {mark}"
            seconds[task] = {name: follow(server, enable, is_done) for name, server in subscribers.items()}
    return {"rows": count * CHUNK_ROWS, "transactions": transactions, "seconds": seconds}


def render(result: Result) -> list[str]:
    def row(task: str, times: dict[str, Times]) -> list[str]:
        own, peer = (times[name]["visible"] + times[name]["later"] for name in (QUIVER, PGVECTOR))
        return [task, number(times[QUIVER]["visible"], 2), number(own, 2), number(peer, 2), ratio(peer / own)]

    method = f"""Both servers [subscribe](guides/subscriptions.md) to one PostgreSQL, and have an HNSW index on the table before
        its rows arrive. They copy {result["rows"]:,} rows, and then apply as many again in transactions of {CHUNK_ROWS} rows.
        The {result["transactions"]:,} small transactions each insert or update one row without a vector. Each server works
        through the same backlog alone, once. Its total time includes the background work after the last row is visible."""
    header = ["", "Quiver, s until visible", "Quiver, s in total", "pgvector, s in total", "speed ratio"]
    return [paragraph(method), table(header, (row(task, times) for task, times in result["seconds"].items()))]


SECTION = Section("subscriptions", "Subscriptions", measure, render)
