"""Puts a server under the load by which `scripts/dist` lays its code out.

It is what `bench/run` measures, shorter, over vectors that are made here: it has to show which code is used together, not how fast it is.
"""

import argparse
import contextlib

import pgbench
import streaming
import wire
from datasets import Embedded
from harness import servers

ROWS = 30_000
# How long each kind of statement is sent.
SECONDS = 1.0
KINDS = ("noun", "verb", "adj", "adv")
FILTERS = ("pos = 'noun'", "pos = 'verb' AND pointers >= 3", "pointers >= 9", "id % 1000 = 0")


def made_up() -> Embedded:
    """Rows like those of the WordNet set."""
    data = Embedded(ROWS, 384)
    data.rows = [
        {
            "id": it,
            "pos": KINDS[it % 7 % 4],
            "lexname": f"{KINDS[it % 7 % 4]}.{it % 11}",
            "words": [f"word {it}", "another"],
            "gloss": f"what number {it} means, said in a sentence",
            "pointers": it * it % 13,
        }
        for it in range(ROWS)
    ]
    return data


def train(server, data) -> None:
    dsn = server.url()
    with contextlib.closing(wire.connect(dsn)) as connection:
        wire.load(connection, wire.copied(data))
    pgbench.table_of_queries(server, data)
    for clients in wire.CLIENTS:
        for ef in (40, 80):
            wire.searches(dsn, data, SECONDS, ef=ef, clients=clients)
        pgbench.run(server, pgbench.from_table(data), "prepared", clients, SECONDS)
        pgbench.run(server, pgbench.literals(data), "simple", clients, SECONDS)
        pgbench.run(server, ["SELECT 1;\n"], "prepared", clients, SECONDS)
    wire.searches(dsn, data, SECONDS, ef=40, columns="id, words, gloss")
    for where in FILTERS:
        wire.searches(dsn, data, SECONDS, ef=40, where=where)
    for sql, values in wire.scalar(ROWS).values():
        wire.statement(dsn, sql, SECONDS, values)
    wire.statement(dsn, "UPDATE words SET gloss = 'changed' WHERE id = %s", SECONDS, lambda turn: (turn * 7919 % ROWS,))
    for clients in wire.CLIENTS:
        wire.inserts(dsn, data, clients, SECONDS)
    streaming.measure(server, data, 5 * SECONDS, 2000)
    pgbench.tpc_b_tables(server, 2, with_keys=True)
    for mode in ("prepared", "simple"):
        pgbench.speed(server, mode, 4, 3 * SECONDS)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quiver", required=True, help="the quiver binary")
    arguments = parser.parse_args()
    with servers.quiver(arguments.quiver) as server:
        train(server, made_up())


main()
