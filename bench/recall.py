"""Compares recall@10 at default settings with pgvector's, on real and synthetic vectors in all three metrics.

    python bench/recall.py target/release/quiver [SET…]

Quiver's index is measured over rows in memory, after a fresh build, after merges, after every row has been replaced, and
cold, which is on a server whose cache cannot hold it. pgvector's is always fresh. The exit status is 1 if Quiver is
anywhere more than 0.01 below pgvector, or if a cold search is both that and below 0.9.
Recall does not depend on the kind of build or on the machine. `recall_sets.py` describes the sets.
"""

import argparse
import dataclasses
import pathlib
import sys
import tempfile

import psycopg
import recall_sets
from harness import cold_node, recall, servers, throttled_s3

MARGIN, COLD_RECALL_MIN = 0.01, 0.9
STATES = ["in memory", "fresh", "merged", "replaced", "cold"]


def of_quiver(table: recall.Table) -> list[float]:
    found = []
    for step in (table.load_in_memory, table.load_fresh, table.load_merged, table.replace_rows):
        step()
        found.append(table.recall())
    return found


def cold_recall(binary: str, table: recall.Table) -> float:
    with tempfile.TemporaryDirectory() as folder, throttled_s3.bucket(pathlib.Path(folder, "bucket")) as bucket:
        data = pathlib.Path(folder, "data")
        with cold_node.started(binary, data, bucket) as connection:
            dataclasses.replace(table, connection=connection).load_fresh()
        with cold_node.started(binary, data, bucket, "--cache-size", "1MB") as connection:
            return dataclasses.replace(table, connection=connection).recall()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("sets", nargs="*", default=list(recall_sets.SETS), help=", ".join(recall_sets.SETS))
    parser.add_argument("--type", choices=["vector", "halfvec"], default="vector")
    options = parser.parse_args()
    failures = 0
    with (
        servers.quiver(options.binary) as quiver,
        servers.pgvector("pginstall18", maintenance_work_mem="1GB") as pgvector,
        psycopg.connect(quiver.url(), autocommit=True) as ours,
        psycopg.connect(pgvector.url(), autocommit=True) as theirs,
    ):
        ours.execute("CREATE EXTENSION IF NOT EXISTS vector")
        print("| " + " | ".join(["set", "metric", "pgvector", *STATES]) + " |\n" + "|---" * (3 + len(STATES)) + "|")
        for name in options.sets:
            rows, queries = recall_sets.load(name)
            for metric in recall_sets.SETS[name][1]:
                peer = recall.Table(theirs, rows, queries, metric, options.type)
                peer.load_fresh()
                wanted, table = peer.recall(), dataclasses.replace(peer, connection=ours)
                found = [(it, it >= wanted - MARGIN) for it in of_quiver(table)]
                cold = cold_recall(options.binary, table)
                found.append((cold, cold >= min(COLD_RECALL_MIN, wanted - MARGIN)))
                failures += not all(is_enough for _, is_enough in found)
                cells = [f"{it:.3f}" if is_enough else f"**{it:.3f}**" for it, is_enough in found]
                print("| " + " | ".join([name, metric, f"{wanted:.3f}", *cells]) + " |", flush=True)
    return int(failures > 0)


if __name__ == "__main__":
    sys.exit(main())
