"""A statement that ends while it has temporary files leaves none behind, and does not harm other sessions."""

import concurrent.futures
import contextlib
import os
import pathlib

import psycopg
import pytest
from harness import nodes, waiting

# This sort never ends by itself within a test.
SORT = "SELECT n, repeat(md5(n::text), 100) FROM generate_series(1, 5000000) n ORDER BY -n"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    options = ["--memory-limit", "64MB"]
    with nodes.cluster(nodes.binary(), tmp_path_factory.mktemp("spills"), 1, options=options) as started:
        started.execute("CREATE TABLE notes (ending text)")
        yield started


def metric(connection, name):
    return connection.execute("SELECT value FROM quiver.metrics WHERE name = %s", [name]).fetchone()[0]


def unnamed_bytes(node):
    """The size of the files that the node holds open and that no directory lists."""
    total = 0
    for descriptor in pathlib.Path(f"/proc/{node.process.pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            if os.readlink(descriptor).startswith(str(node.folder)) and descriptor.stat().st_nlink == 0:
                total += descriptor.stat().st_size
    return total


@pytest.mark.parametrize("ending", ["pg_cancel_backend", "pg_terminate_backend", "kill"])
def test_no_file_outlives_its_statement(cluster, ending):
    node = cluster.node(1)
    named = sum(nodes.file_sizes(node.folder).values())
    with concurrent.futures.ThreadPoolExecutor(1) as pool, cluster.connect(1) as db, cluster.connect(1) as other:
        pid = db.info.backend_pid
        sorting = pool.submit(db.execute, SORT)
        waiting.until("the sort spills", lambda: metric(other, "quiver_temp_bytes") > 8 << 20)
        assert unnamed_bytes(node) > 0
        other.execute("INSERT INTO notes VALUES (%s)", [ending])
        assert 0 < metric(other, "quiver_memory_resident_bytes") < 512 << 20
        if ending == "kill":
            cluster.kill(1)
            node = cluster.start(1)
        else:
            other.execute(f"SELECT {ending}({pid})")
        assert isinstance(sorting.exception(), psycopg.OperationalError)
    assert (ending,) in cluster.execute("TABLE notes")
    waiting.until("the files are closed", lambda: unnamed_bytes(node) == 0)
    assert sum(nodes.file_sizes(node.folder).values()) < named + (4 << 20)
