"""Rows by a list of ids that is one parameter, beside the same list written out: the same rows, in about the same time."""

import time

import psycopg
import pytest

# The parameter may take so many times as long as the written list, or so many seconds.
RATIO_MAX, SECONDS_MAX = 3, 0.02
# Other work on the machine only ever adds time, so the shortest times of up to this many attempts are compared.
ATTEMPTS = 30
TABLE = [
    "DROP TABLE IF EXISTS big",
    "CREATE TABLE big (id int PRIMARY KEY, k text, v vector(2))",
    "INSERT INTO big SELECT i, 'x' || i, ('[' || i || ',1]')::vector FROM generate_series(1, 20000) i",
    "CREATE INDEX ON big USING hnsw (v vector_l2_ops)",
]


@pytest.fixture(scope="module")
def connection(server):
    with psycopg.connect(server.url(), autocommit=True) as connection:
        connection.execute("CREATE EXTENSION IF NOT EXISTS vector")
        for statement in TABLE:
            connection.execute(statement)
        yield connection


@pytest.mark.slow(share=4)
@pytest.mark.parametrize("tail", ["", " AND v <-> '[70,1]' < 1e9"], ids=["", "and a distance"])
@pytest.mark.parametrize("count", [100, 1000, 5000])
@pytest.mark.parametrize("column", ["id", "k"])
def test_a_list_of_ids_is_one_parameter(connection, column: str, count: int, tail: str) -> None:
    ids = [number if column == "id" else f"x{number}" for number in range(1, count + 1)]
    written_ids = ", ".join(repr(it) for it in ids)

    def seconds(condition: str, parameters: list | None) -> float:
        started = time.perf_counter()
        query = f"SELECT count(*) FROM big WHERE {column} {condition}{tail}"
        assert connection.execute(query, parameters).fetchone() == (count,)
        return time.perf_counter() - started

    bound, written = [], []
    for _ in range(ATTEMPTS):
        bound.append(seconds("= ANY(%s)", [ids]))
        written.append(seconds(f"IN ({written_ids})", None))
        if min(bound) <= max(RATIO_MAX * min(written), SECONDS_MAX):
            return
    pytest.fail(f"{min(bound)} s by a parameter, {min(written)} s written out")
