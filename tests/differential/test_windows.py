"""Random window functions give PostgreSQL's results, wherever their partitions, peers and frames begin and end within batches."""

import os
import random

import psycopg
import pytest
from harness import servers

ROWS = 2_500
SETUP = [
    "CREATE SCHEMA windows",
    "CREATE TABLE t (id int PRIMARY KEY, peer int, i int, n numeric, f float8, b bool, s text, a int[], pad text)",
    # The padding makes the batches small. The floats have exact sums, which do not depend on their order.
    f"""INSERT INTO t SELECT id, nullif(id / 3 + id / 500 * 2, 40) - id % 400 / 330 * (id % 400 / 3 - 110),
        nullif(id * 37 % 101, id % 9), (id % 53 / 4.0)::numeric(6, 2), nullif(id * 7 % 31, 3) / 8.0,
        CASE WHEN id % 4 > 0 THEN id % 13 = 0 END, CASE WHEN id % 5 > 0 THEN 's' || id * 11 % 97 END,
        CASE WHEN id % 6 > 0 THEN ARRAY[id % 7, id % 3] END, repeat('x', 4000) FROM generate_series(1, {ROWS}) id""",
    "CREATE AGGREGATE total(int) (sfunc = int4pl, stype = int, initcond = '5')",
    "VACUUM ANALYZE t",
]
PARTITIONS = ["", "id", "id / 2", "id / 7, id % 2", "id / 40", "nullif(id / 300, 2)", "floor(sqrt(id))", "s"]
OFFSETS = [0, 1, 1, 2, 5, 40, 150]
AGGREGATES = """count(*); count(s); sum(i); sum(id::bigint); avg(i); sum(n); avg(n); sum(f); avg(f); min(f); max(i); min(n);
    max(s); bool_and(b); bool_or(b); bit_or(i); var_pop(n); regr_count(f, i); sum(i * interval '1 minute'); total(i)"""
COLLECTING = "array_agg(i); array_agg(s); string_agg(s, ','); jsonb_agg(s); json_object_agg(id, b)"
RANKS = "rank(); dense_rank(); percent_rank(); cume_dist()"
# The results of these depend on the order of peers.
POSITIONAL = """row_number(); ntile(3); lag(s); lead(a, 2); lag(i, 3, -1); lead(s, 40, 'none'); lag(i, -1, id); lag(n, 0);
    lag(i, 1, 100 / id); lag(id, i % 4, 0); first_value(s); last_value(a); first_value(i); nth_value(s, 2);
    nth_value(id, 45); nth_value(id, i % 3 + 1)"""


def one_of(draw, listed):
    return draw.choice(listed.split(";")).strip()


def frame(draw, units):
    def edge(distance):
        return f"{abs(distance)} {'PRECEDING' if distance < 0 else 'FOLLOWING'}" if distance else "CURRENT ROW"

    start, end = sorted(draw.choice(OFFSETS) * draw.choice([-1, 1]) for _ in range(2))
    start = "UNBOUNDED PRECEDING" if draw.random() < 0.35 else edge(start)
    end = "UNBOUNDED FOLLOWING" if draw.random() < 0.2 else edge(end)
    exclusion = draw.choice([""] * 12 + ["EXCLUDE CURRENT ROW", "EXCLUDE GROUP", "EXCLUDE TIES"])
    return f"{units} BETWEEN {start} AND {end} {exclusion}"


def call(draw, partition, order):
    has_peers = not order.startswith("id")
    extent = ""
    if order and draw.random() < 0.75:
        extent = frame(draw, draw.choice(["RANGE", "GROUPS"] + ["ROWS"] * (0 if has_peers else 4)))
    kinds = [AGGREGATES] * 3 + [RANKS]
    if not has_peers:
        kinds += [POSITIONAL] * 3 + [COLLECTING] * (partition not in ("", "s"))
    kind = draw.choice(kinds)
    function = one_of(draw, kind)
    if kind in (AGGREGATES, COLLECTING) and draw.random() < 0.3:
        function += f" FILTER (WHERE {draw.choice(['b', 'i > 50', 'id % 200 < 20'])})"
    return f"{function} OVER ({partition and 'PARTITION BY ' + partition} {order and 'ORDER BY ' + order} {extent})"


def query(draw):
    partition = draw.choice(PARTITIONS)
    orders = draw.choice([["id"], ["id"], ["id DESC", "id"], ["peer"], ["peer DESC NULLS LAST"], [""]])
    calls = [call(draw, partition, draw.choice(orders)) for _ in range(draw.randint(1, 3))]
    # Frames that are computed anew for each row take quadratic time in a large partition.
    last = draw.choice([1, 30, 700] + [ROWS] * (3 if partition else 0))
    listed = ", ".join(f"({it})::text AS c{at}" for at, it in enumerate(calls))
    rows = f"SELECT id, pad, {listed} FROM t WHERE id <= {last}"
    results = ", ".join(f"left(c{at}, 20) || md5(c{at})" for at in range(len(calls)))
    return f"SELECT id, ascii(pad), {results} FROM ({rows} OFFSET 0) x ORDER BY id"


def connect(server):
    return psycopg.connect(server.url(), autocommit=True, options="-c search_path=windows")


@pytest.fixture(scope="module")
def both(reference_server):
    """Connections to a Quiver with little memory and to the reference, which have the same table."""
    if "QUIVER_BIN" not in os.environ:
        pytest.skip("it needs a server of its own")
    with (
        servers.quiver(os.environ["QUIVER_BIN"], options=["--memory-limit", "64MB"]) as small,
        connect(small) as quiver,
        connect(reference_server) as reference,
    ):
        for statement in SETUP:
            quiver.execute(statement)
            reference.execute(statement)
        yield quiver, reference
        reference.execute("DROP SCHEMA windows CASCADE")


@pytest.mark.slow
def test_random_windows_agree(both, request):
    draw = random.Random(request.config.getoption("--seed"))
    differences = []
    for _ in range(request.config.getoption("--queries") // 2):
        statement = query(draw)
        ours, theirs = (connection.execute(statement).fetchall() for connection in both)
        if ours != theirs:
            differences.append((statement, next((a, b) for a, b in zip(ours, theirs, strict=True) if a != b)))
    assert differences == []
