"""Compares recall@10 at default settings with pgvector's, on real and synthetic vectors in all three metrics.

    python bench/recall.py target/release/quiver [SET…]

Quiver's index is measured over rows in memory, after a fresh build, after merges, and after every row has been
replaced. pgvector's is always fresh. The exit status is 1 if Quiver is anywhere more than 0.01 below pgvector.
Recall does not depend on the kind of build or on the machine. `recall_sets.py` describes the sets.
"""

import argparse
import sys

import psycopg
import recall_sets
from harness import recall, servers

MARGIN = 0.01
STATES = ["in memory", "fresh", "merged", "replaced"]


def of_quiver(table: recall.Table) -> list[float]:
    found = []
    for step in (table.load_in_memory, table.load_fresh, table.load_merged, table.replace_rows):
        step()
        found.append(table.recall())
    return found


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
                wanted, found = peer.recall(), of_quiver(recall.Table(ours, rows, queries, metric, options.type))
                failures += min(found) < wanted - MARGIN
                cells = [f"**{it:.3f}**" if it < wanted - MARGIN else f"{it:.3f}" for it in [wanted, *found]]
                print("| " + " | ".join([name, metric, *cells]) + " |", flush=True)
    return int(failures > 0)


if __name__ == "__main__":
    sys.exit(main())
