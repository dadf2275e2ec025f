"""Indexes over computed numerics that 2da26a9 built find their rows, although the digits of such values have changed since.

`python test_numeric_indexes.py BINARY` writes the data directory with the binary of that release.
"""

import sys
import tarfile
import tempfile

import fixture
import psycopg
import pytest
from harness import nodes, released

ARCHIVE = released.ARCHIVES / "2da26a9" / "numeric-indexes.tar.xz"
SETUP = [
    "CREATE TABLE prices (id int PRIMARY KEY, price numeric(8, 2), amount numeric)",
    "INSERT INTO prices SELECT g, g / 4.0, g FROM generate_series(1, 2000) g",
    "CREATE INDEX ON prices ((amount / 3))",
    "CREATE INDEX ON prices ((price::numeric::text))",
    "CREATE INDEX ON prices (id) WHERE (price::numeric::text) LIKE '%0'",
    "CREATE UNIQUE INDEX ON prices ((amount / 7))",
    "VACUUM FULL prices",
]
ANSWERS = {
    "SELECT id FROM prices WHERE amount / 3 = 100::numeric / 3": [(100,)],
    "SELECT id FROM prices WHERE amount / 3 >= 200::numeric / 3 ORDER BY amount / 3 LIMIT 1": [(200,)],
    "SELECT id FROM prices WHERE price::numeric::text = '12.50'": [(50,)],
    "SELECT id FROM prices WHERE (price::numeric::text) LIKE '%0' ORDER BY id LIMIT 2": [(2,), (4,)],
}


def test_indexes_agree_with_the_present_arithmetic(tmp_path):
    with fixture.started(nodes.binary(), str(tmp_path)) as cluster:
        released.unpack(ARCHIVE, cluster.node(1).folder)
        # The second start reads the files that the first one has built.
        for _ in range(2):
            cluster.start(1)
            cluster.wait_for("a server", lambda: cluster.connect(1))
            with cluster.connect() as connection:
                assert {query: connection.execute(query).fetchall() for query in ANSWERS} == ANSWERS
                with pytest.raises(psycopg.errors.UniqueViolation):
                    connection.execute("INSERT INTO prices VALUES (0, 0, 100)")
                connection.execute("VACUUM prices")
            cluster.terminate(1)


def make(program):
    with tempfile.TemporaryDirectory() as scratch, fixture.started(program, scratch) as cluster:
        cluster.start(1)
        cluster.wait_for("a server", lambda: cluster.connect(1))
        with cluster.connect() as connection:
            for statement in SETUP:
                connection.execute(statement)
        cluster.terminate(1)
        with tarfile.open(ARCHIVE, "w:xz") as tar:
            tar.add(cluster.node(1).folder / "data", "data")


if __name__ == "__main__":
    make(sys.argv[1])
