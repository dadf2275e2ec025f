"""The tables of `bucket.tar.xz`, and the queries that check them.

Only a remote store gets cold lists, checksums of small blocks and outlines of indexes, and only from 8 MiB of vectors on.
"""

import random

import psycopg
import shop

DIMENSIONS, ROWS = 512, 4300

TABLES = """
CREATE INDEX ON cold USING hnsw (v vector_l2_ops) WITH (m = 8, quantization = 'rabitq2')
VACUUM cold
CREATE TABLE lines (id int PRIMARY KEY, n int, body text)
CREATE INDEX ON lines (n)
CREATE INDEX ON lines USING bm25 (body) WITH (text_config = 'simple')
CREATE INDEX ON lines USING gin (to_tsvector('simple', body))
INSERT INTO lines SELECT g, g / 2, 'line' || g || ' group' || g / 100 FROM generate_series(1, 30000) g
VACUUM lines
"""
# These changes come after the archive's backup, so a restore has to replay them from its log.
LATER = """
CREATE TABLE cold_clone CLONE cold
DELETE FROM cold WHERE id % 50 = 7
CREATE TABLE later AS SELECT generate_series(1, 2000) AS id
VACUUM later
INSERT INTO later VALUES (-1)
"""


def vector(row: int) -> str:
    """Four of 64 fixed parts, so that the file compresses well."""
    parts = (random.Random(16 * at + (row >> 4 * at) % 16).choices(range(4), k=DIMENSIONS // 4) for at in range(4))
    return str([value for part in parts for value in part])


# The searches come first, while nothing is cached.
ANSWERS = {
    f"SELECT id FROM cold ORDER BY v <-> '{vector(1234)}' LIMIT 1": "1234",
    f"SELECT id FROM cold WHERE tenant > 1 ORDER BY v <-> '{vector(4203)}' LIMIT 1": "4203",
    f"SELECT id FROM cold_clone ORDER BY v <-> '{vector(57)}' LIMIT 1": "57",
    f"SELECT v = '{vector(4000)}' FROM cold WHERE id = 4000": "t",
    "SELECT body FROM lines WHERE id = 23456": "line23456 group234",
    "SELECT sum(id) FROM lines WHERE n BETWEEN 5000 AND 5001": "40006",
    "SELECT id FROM lines ORDER BY body <@> 'line777 group7' LIMIT 1": "777",
    "SELECT count(*) FROM lines WHERE to_tsvector('simple', body) @@ 'group12'": "100",
    "SELECT count(*), count(v) FROM cold": "4214|4209",
    "SELECT count(v) FROM cold_clone": "4295",
    "SELECT sum(id) FROM later": "2000999",
}


def fill(connection: psycopg.Connection) -> None:
    connection.execute(f"CREATE TABLE cold (id int PRIMARY KEY, tenant int, v vector({DIMENSIONS}))")
    with connection.cursor().copy("COPY cold FROM STDIN (FORMAT jsonl)") as copy:
        for i in range(ROWS):
            value = "null" if i % 1000 == 99 else vector(i)
            copy.write(f'{{"id": {i}, "tenant": {i % 4}, "v": {value}}}\n'.encode())
    shop.run(connection, TABLES)


def differences(connection: psycopg.Connection) -> list[str]:
    found = {query: shop.answer(connection, query) for query in ANSWERS}
    return [f"{query[:60]}: {found[query]} instead of {row}" for query, row in ANSWERS.items() if found[query] != [row]]
