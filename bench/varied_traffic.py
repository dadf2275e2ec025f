"""Whether the plan cache survives traffic that varies between requests, beside PostgreSQL with pgvector.

    target/bench/bin/python bench/varied_traffic.py PROGRAM [PROGRAM…]

The servers get the same requests in turns of 20. A figure is the time of one request in the median turn, so a cache miss in
every few requests still counts. The first half of the turns warms the caches. The benchmark fails if a kind of request takes
more than twice as long as on PostgreSQL, or if the answers differ. Searches only have to agree in their number of rows.
"""

import argparse
import contextlib
import statistics
import sys
import time
import uuid
from collections.abc import Callable
from random import Random

import psycopg
from harness import servers

RATIO, TURNS, REQUESTS_PER_TURN, SECONDS_PER_KIND = 2.0, 40, 20, 3
ROWS, DIM, TENANTS = 5_000, 256, 20

# A request is a list of statements, and each statement is its text followed by its parameters.
Request = list[tuple[str, *tuple[object, ...]]]

TABLES = f"""
CREATE TABLE owners AS SELECT id, 'owner ' || id AS name FROM generate_series(0, 99) id;
ALTER TABLE owners ADD PRIMARY KEY (id);
CREATE TABLE docs (id int PRIMARY KEY, key uuid UNIQUE, owner int, meta jsonb, embedding vector({DIM}));
CREATE TABLE log (id int, body text, meta jsonb);
CREATE ROLE reader0; CREATE ROLE reader1; GRANT SELECT ON docs TO reader0, reader1;
ALTER TABLE docs ENABLE ROW LEVEL SECURITY;
CREATE POLICY own ON docs TO reader0 USING (owner = current_setting('app.owner')::int);
CREATE POLICY shared ON docs TO reader1 USING (owner < 50);
CREATE FUNCTION owner_of(doc int) RETURNS SETOF text LANGUAGE plpgsql AS $$
BEGIN RETURN QUERY SELECT o.name FROM docs d JOIN owners o ON o.id = d.owner WHERE d.id = doc; END $$
"""
TENANT = "CREATE SCHEMA t{0}; CREATE TABLE t{0}.notes (id int PRIMARY KEY); INSERT INTO t{0}.notes VALUES ({0})"
JOIN = "SELECT d.id, o.name FROM docs d JOIN owners o ON o.id = d.owner"
NEAREST = "ORDER BY embedding <=> $1::vector LIMIT"
ARRAY = f"ARRAY[{', '.join(f'${n + 1}::real' for n in range(DIM))}]"
PATH_MATCH = f"{JOIN} WHERE jsonb_path_match(meta, '$.year == $value'::jsonpath, $2::jsonb)"
# The reference to `s` makes sure that the setting changes before the policy reads it.
SET_CONFIG = """WITH s AS (SELECT set_config('app.owner', $1, true) AS owner)
SELECT id FROM s, LATERAL (SELECT id FROM docs WHERE s.owner IS NOT NULL ORDER BY id LIMIT 10) d ORDER BY id"""


def vector(random: Random) -> list[float]:
    """Embeddings have far fewer degrees of freedom than dimensions, and so do these vectors."""
    return [round(random.gauss(), 4) for _ in range(16)] * (DIM // 16)


def in_given_order(ids: list[int]) -> Request:
    marks = [f"${n + 1}" for n in range(len(ids))]
    branches = " ".join(f"WHEN id = {mark} THEN {n}" for n, mark in enumerate(marks))
    return [(f"SELECT id FROM docs WHERE id IN ({', '.join(marks)}) ORDER BY CASE {branches} END", *ids)]


def kinds(random: Random) -> dict[str, Callable[[int], Request]]:
    """For each kind, a function that makes the request with a given number."""

    def trace() -> str:
        return f"/*traceparent='00-{random.getrandbits(128):032x}-01'*/"

    def items(item: Callable[[int], str]) -> str:
        return ", ".join(map(item, random.sample(range(ROWS), random.randint(1, 100))))

    def keys() -> str:
        return items(lambda id: f"'{uuid.UUID(int=id)}'::uuid")

    def rows() -> str:
        return items(lambda id: f"""({id}, 'line {id}', '{{"n": {id}}}')""")

    def pairs() -> str:
        return ", ".join(f"({id}, {random.randrange(100)})" for id in random.sample(range(ROWS), random.randint(1, 50)))

    return {
        "a search whose LIMIT alternates": lambda n: [(f"{JOIN} {NEAREST} $2", vector(random), (4, 20)[n % 2])],
        "a joined search with a trace comment": lambda n: [(f"{JOIN} {NEAREST} 10 {trace()}", vector(random))],
        "a key look-up with a trace comment": lambda n: [(f"SELECT meta FROM docs WHERE id = $1 {trace()}", n)],
        "200 statements in rotation": lambda n: [(f"SELECT name AS a{n % 200} FROM ({JOIN} WHERE d.id = $1) j", n)],
        "a search_path for each tenant": lambda n: [
            (f"SET search_path = t{n % TENANTS}, public",),
            ("SELECT id FROM notes WHERE id < $1", n),
        ],
        "alternating roles with policies": lambda n: [
            (f"SET ROLE reader{n % 2}",),
            ("SELECT meta FROM docs WHERE id = $1", n),
        ],
        "IN with 1 to 100 uuid literals": lambda n: [(f"SELECT id FROM docs WHERE key IN ({keys()}) ORDER BY id",)],
        "a vector as ARRAY[$1, …]": lambda n: [
            (f"SELECT id FROM docs ORDER BY embedding <=> {ARRAY}::vector LIMIT 10", *vector(random))
        ],
        "CASE with 5 to 50 parameters": lambda n: in_given_order(random.sample(range(ROWS), random.randint(5, 50))),
        "a search with jsonb_path_match": lambda n: [
            (f"{PATH_MATCH} {NEAREST} 10", vector(random), f'{{"value": {2000 + n % 20}}}')
        ],
        "INSERT of 1 to 100 rows as text": lambda n: [(f"INSERT INTO log VALUES {rows()}",)],
        "set_config in WITH under a policy": lambda n: [("SET ROLE reader0",), (SET_CONFIG, n % 100)],
        "a cursor with a new name": lambda n: [
            ("BEGIN",),
            (f"DECLARE c{n} NO SCROLL CURSOR FOR {JOIN} WHERE d.owner = {n % 100} ORDER BY d.id",),
            (f"FETCH 100 FROM c{n}",),
            ("COMMIT",),
        ],
        "PREPARE, EXECUTE and DEALLOCATE": lambda n: [
            (f"PREPARE p{n}(int) AS {JOIN} WHERE d.id = $1",),
            (f"EXECUTE p{n}({n})",),
            (f"DEALLOCATE p{n}",),
        ],
        "a function after a temporary table": lambda n: [
            ("CREATE TEMP TABLE scratch (id int); DROP TABLE scratch",),
            ("SELECT * FROM owner_of($1)", n),
        ],
        "IN with 1 to 50 pairs as text": lambda n: [
            (f"SELECT id FROM docs WHERE (id, owner) IN ({pairs()}) ORDER BY id",)
        ],
    }


def load(connection: psycopg.Connection) -> None:
    random = Random(1)
    connection.execute(";".join(["CREATE EXTENSION IF NOT EXISTS vector", TABLES, *map(TENANT.format, range(TENANTS))]))
    with connection.cursor().copy("COPY docs FROM STDIN") as copy:
        for id in range(ROWS):
            copy.write_row((id, uuid.UUID(int=id), id % 100, f'{{"year": {2000 + id % 29}}}', str(vector(random))))
    connection.execute("CREATE INDEX ON docs (owner); CREATE INDEX ON docs USING hnsw (embedding vector_cosine_ops)")
    connection.execute("VACUUM ANALYZE")
    # Without an iterative scan, pgvector returns too few rows for a filter or a large limit.
    connection.execute("SET hnsw.iterative_scan = strict_order; SET app.owner = '7'")


def send(connection: psycopg.Connection, request: Request) -> tuple[float, object]:
    """The seconds that a request takes, and its answers. It calls libpq directly to keep the client's share small."""
    seconds, answers, libpq = 0.0, [], connection.pgconn
    for text, *values in request:
        sql, parameters = text.encode(), [str(value).encode() for value in values]
        begun = time.perf_counter()
        result = libpq.exec_params(sql, parameters) if parameters else libpq.exec_(sql)
        seconds += time.perf_counter() - begun
        if result.error_message:
            raise RuntimeError(f"{text}: {result.error_message.decode()}")
        rows = [] if "<=>" in text else [result.get_value(row, 0) for row in range(result.ntuples)]
        answers.append((result.command_status, rows))
    return seconds, answers


def measure(connections: list[psycopg.Connection], request: Callable[[int], Request]) -> tuple[list[float], bool]:
    """The milliseconds of a request on each server, and whether all servers gave the same answers."""
    times: list[list[float]] = [[] for _ in connections]
    agree, end = True, time.perf_counter() + SECONDS_PER_KIND
    for turn in range(TURNS):
        requests = [request(turn * REQUESTS_PER_TURN + n) for n in range(REQUESTS_PER_TURN)]
        answers = []
        for connection, spent in zip(connections, times, strict=True):
            seconds, answer = zip(*(send(connection, it) for it in requests), strict=True)
            spent.append(statistics.mean(seconds) * 1000)
            answers.append(answer)
        agree &= all(answer == answers[0] for answer in answers)
        if time.perf_counter() > end:
            break
    for connection in connections:
        connection.execute("RESET ROLE; RESET search_path")
    return [statistics.median(spent[len(spent) // 2 :]) for spent in times], agree


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", nargs="+", help="quiver binaries")
    programs = parser.parse_args().programs
    failures = []
    with contextlib.ExitStack() as stack:
        started = [stack.enter_context(it) for it in [servers.pgvector(), *map(servers.quiver, programs)]]
        connections = [stack.enter_context(psycopg.connect(it.url(), autocommit=True)) for it in started]
        for connection in connections:
            load(connection)
        print(f"| request | PostgreSQL, ms | {' | '.join(f'{program}, ms | ratio' for program in programs)} |")
        print("|---|" + "--:|" * (1 + 2 * len(programs)))
        for name, request in kinds(Random(2)).items():
            (theirs, *ours), agree = measure(connections, request)
            print(
                f"| {name} | {theirs:.3f} | {' | '.join(f'{ms:.3f} | {ms / theirs:.1f}' for ms in ours)} |", flush=True
            )
            if max(ours) > RATIO * theirs:
                failures.append(f"more than {RATIO:g} times as long: {name}")
            if not agree:
                failures.append(f"different answers: {name}")
    if failures:
        sys.exit("\n".join(failures))


if __name__ == "__main__":
    main()
