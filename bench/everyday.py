"""What applications send all day, beside PostgreSQL: pages of rows, look-ups, joins, counts, and searches with something around them.

    target/bench/bin/python bench/everyday.py PROGRAM [--rows 1000000] [--writes 1000] [NAME…]

Both servers are asked in turn. Each statement is timed with parameters, and again unprepared with changing literals.
The program prints medians. It fails if the answers differ, or if a statement takes more than twice as long as on
PostgreSQL and more than half a millisecond. With `--writes`, another client inserts so many rows a second meanwhile, and
the answers are not compared.
"""

import argparse
import contextlib
import statistics
import sys
import threading
import time
from collections.abc import Callable, Iterator

import psycopg
from harness import servers

RATIO, EQUAL_MS = 2.0, 0.5
RUNS = 16
# A statement is not run again once it has taken so long in all.
SECONDS_MAX = 10
DOCUMENTS = 20_000

Arguments = Callable[[int], tuple]

SETUP = """
CREATE TABLE accounts (id int PRIMARY KEY, name text);
INSERT INTO accounts SELECT g, 'account ' || g FROM generate_series(0, 499) g;
CREATE TABLE events (id bigint PRIMARY KEY, tenant int NOT NULL, at timestamptz NOT NULL, amount numeric(10,2), body text);
INSERT INTO events SELECT g, g % 500, timestamptz '2024-01-01' + (g::bigint * 7919) % {rows} * interval '1 second',
  g % 1000 / 7.0, 'event ' || g FROM generate_series(1, {rows}) g;
CREATE INDEX ON events (tenant, at DESC);
CREATE INDEX ON events (at);
CREATE TABLE documents (id int PRIMARY KEY, owner int, meta jsonb, tags text[], v vector(16));
INSERT INTO documents SELECT g, g % 500, jsonb_build_object('items', jsonb_build_array(g % 10, g % 7, g % 3)),
  ARRAY['t' || g % 20, 'u' || g % 9], ARRAY(SELECT (g * p % 97)::real FROM generate_series(1, 16) p)::vector
  FROM generate_series(1, {documents}) g;
CREATE INDEX ON documents USING hnsw (v vector_l2_ops);
CREATE INDEX ON documents (owner);
CREATE TABLE notes (id bigint PRIMARY KEY, account int, body text);
CREATE SEQUENCE numbers;
CREATE FUNCTION own_account() RETURNS int LANGUAGE plpgsql STABLE AS 'BEGIN RETURN 7; END';
"""
FUSION = """
WITH near AS (SELECT id, rank() OVER (ORDER BY v <-> %s::vector) AS r FROM documents ORDER BY v <-> %s::vector LIMIT 20),
  own AS (SELECT id, rank() OVER (ORDER BY v <-> %s::vector) AS r FROM documents WHERE owner < 300 ORDER BY v <-> %s::vector LIMIT 20)
SELECT coalesce(near.id, own.id), coalesce(1.0 / (60 + near.r), 0) + coalesce(1.0 / (60 + own.r), 0) AS score
FROM near FULL JOIN own ON near.id = own.id ORDER BY score DESC LIMIT 10
"""
NEAR = str([float(x) for x in range(3, 19)])


def statements(rows: int) -> dict[str, tuple[str, Arguments]]:
    """By name: the text, and its parameters by the number of the run."""
    return {
        "the newest 20": (
            "SELECT id, body FROM events ORDER BY at DESC LIMIT 20",
            lambda run: (),
        ),
        "the newest 20 of a tenant": (
            "SELECT id, body FROM events WHERE tenant = %s ORDER BY at DESC LIMIT 20",
            lambda run: (run * 37 % 500,),
        ),
        "the next page by key": (
            "SELECT id, body FROM events WHERE id > %s ORDER BY id LIMIT 100",
            lambda run: (run * 7919 % rows,),
        ),
        "the next page by time": (
            "SELECT id, body FROM events WHERE (at, id) < (%s::timestamptz, %s) ORDER BY at DESC, id DESC LIMIT 20",
            lambda run: (f"2024-01-0{1 + run % 9} 12:00", 5000),
        ),
        "page 100": (
            "SELECT id FROM events ORDER BY at LIMIT 50 OFFSET 5000",
            lambda run: (),
        ),
        "the newest time": ("SELECT max(at) FROM events", lambda run: ()),
        "a tenant's count": (
            "SELECT count(*) FROM events WHERE tenant = %s",
            lambda run: (run * 41 % 500,),
        ),
        "sums of ten minutes": (
            "SELECT count(*), sum(amount) FROM events WHERE at >= %s::timestamptz AND at < %s::timestamptz + interval '10 minutes'",
            lambda run: (f"2024-01-0{1 + run % 9}",) * 2,
        ),
        "a row by its key": (
            "SELECT * FROM events WHERE id = %s",
            lambda run: (run * 6007 % rows + 1,),
        ),
        "20 rows with their account": (
            "SELECT e.id, a.name FROM events e JOIN accounts a ON a.id = e.tenant WHERE e.tenant = %s ORDER BY e.at DESC LIMIT 20",
            lambda run: (run * 43 % 500,),
        ),
        "the last of each of 50 accounts": (
            "SELECT a.id, x.at FROM accounts a CROSS JOIN LATERAL (SELECT at FROM events WHERE tenant = a.id ORDER BY at DESC LIMIT 1) x WHERE a.id < 50",
            lambda run: (),
        ),
        "items of 20,000 documents": (
            "SELECT count(*) FROM documents, jsonb_array_elements(meta->'items') e WHERE e::int = 3",
            lambda run: (),
        ),
        "the commonest tags": (
            "SELECT t, count(*) FROM documents, unnest(tags) t GROUP BY t ORDER BY 2 DESC, 1 LIMIT 5",
            lambda run: (),
        ),
        "an update by key": (
            "UPDATE events SET body = 'changed' WHERE id = %s",
            lambda run: (run * 5003 % rows + 1,),
        ),
        "the nearest, not seen yet": (
            "SELECT id FROM documents d WHERE NOT EXISTS (SELECT 1 FROM accounts a WHERE a.id = d.id) ORDER BY v <-> %s::vector LIMIT 10",
            lambda run: (NEAR,),
        ),
        "the nearest, with their owner": (
            "SELECT d.id, a.name FROM documents d JOIN accounts a ON a.id = d.owner ORDER BY d.v <-> %s::vector LIMIT 10",
            lambda run: (NEAR,),
        ),
        "the nearest to a vector in WITH": (
            "WITH q AS (SELECT %s::vector v) SELECT d.id FROM documents d, q ORDER BY d.v <-> q.v LIMIT 10",
            lambda run: (NEAR,),
        ),
        "the nearest, none of 100": (
            "SELECT id FROM documents WHERE id NOT IN (SELECT id FROM accounts WHERE id < 100) ORDER BY v <-> %s::vector LIMIT 10",
            lambda run: (NEAR,),
        ),
        "the nearest, with 3 events each": (
            "SELECT d.id, (SELECT json_agg(x) FROM (SELECT id, body FROM events WHERE tenant = d.owner ORDER BY at DESC LIMIT 3) x) FROM documents d ORDER BY d.v <-> %s::vector LIMIT 10",
            lambda run: (NEAR,),
        ),
        "two searches, fused": (
            FUSION,
            lambda run: (NEAR,) * 4,
        ),
        "the newest time of each of 50 accounts": (
            "SELECT a.id, (SELECT max(at) FROM events WHERE tenant = a.id) FROM accounts a WHERE a.id < 50",
            lambda run: (),
        ),
        "accounts with late events": (
            "SELECT count(*) FROM accounts a WHERE EXISTS (SELECT FROM events WHERE tenant = a.id AND at > timestamptz '2024-01-01' + %s * interval '1 second')",
            lambda run: (rows * 9 // 10 + run,),
        ),
        "the pages of two tenants": (
            "(SELECT id, at FROM events WHERE tenant = %s ORDER BY at DESC LIMIT 10) UNION ALL (SELECT id, at FROM events WHERE tenant = %s ORDER BY at DESC LIMIT 10)",
            lambda run: (run, run + 1),
        ),
        "100 events and the ones after them": (
            "SELECT e.id, f.body FROM events e JOIN events f ON f.id = e.id + 1 WHERE e.id BETWEEN %s AND %s",
            lambda run: (run * 1000, run * 1000 + 99),
        ),
        "a path through documents": (
            "WITH RECURSIVE p AS (SELECT id, owner FROM documents WHERE id = %s UNION ALL SELECT d.id, d.owner FROM documents d JOIN p ON d.id = p.owner / 2 AND d.id > 0) SELECT * FROM p",
            lambda run: (run + 19000,),
        ),
        "the last of each tenant": (
            "SELECT DISTINCT ON (tenant) tenant, id FROM events ORDER BY tenant, at DESC",
            lambda run: (),
        ),
        "pages by their offset": (
            "SELECT id, body FROM events ORDER BY at DESC LIMIT %s OFFSET %s",
            lambda run: (20, run * 20),
        ),
        "the newest 20 by their numbers": (
            "SELECT id FROM (SELECT id, row_number() OVER (ORDER BY at DESC) n FROM events) x WHERE n <= 20",
            lambda run: (),
        ),
        "a page of a join by its key": (
            "SELECT e.id, d.owner FROM events e JOIN documents d USING (id) ORDER BY e.id DESC LIMIT 20",
            lambda run: (),
        ),
        "a row locked by its key": (
            "SELECT * FROM events WHERE id = %s FOR UPDATE",
            lambda run: (run * 6007 % rows + 1,),
        ),
        "the first tag of each document": (
            "SELECT count((SELECT t FROM unnest(tags) t ORDER BY t LIMIT 1)) FROM documents",
            lambda run: (),
        ),
        "lists of 10,000 groups": (
            "SELECT count(l) FROM (SELECT array_agg(id) l FROM events WHERE id <= 100000 GROUP BY id % 10000) x",
            lambda run: (),
        ),
        "the nearest, with an event": (
            "SELECT id FROM documents d WHERE EXISTS (SELECT FROM events WHERE id = d.id AND amount > 9) ORDER BY v <-> %s::vector LIMIT 10",
            lambda run: (NEAR,),
        ),
        "any of two patterns": (
            "SELECT count(*) FROM documents WHERE tags[1] ILIKE ANY (%s)",
            lambda run: (["T1%", "%9"],),
        ),
        "documents that contain": (
            "SELECT count(*) FROM documents WHERE meta @> %s::jsonb",
            lambda run: ('{"items": [3]}',),
        ),
        "a calendar joined by ranges": (
            "SELECT d, count(e.id) FROM generate_series(timestamptz '2024-01-02', '2024-01-03', '10 minutes') d LEFT JOIN events e ON e.at >= d AND e.at < d + interval '1 minute' GROUP BY d",
            lambda run: (),
        ),
        "the events around the nearest": (
            "WITH hit AS (SELECT id FROM documents ORDER BY v <-> %s::vector LIMIT 10) SELECT hit.id, e.id IS NULL FROM hit LEFT JOIN events e ON e.id BETWEEN hit.id + 1 AND hit.id + 5",
            lambda run: (NEAR,),
        ),
        "a join by either column": (
            "SELECT count(*) FROM accounts a JOIN events e ON e.id = a.id OR e.id = a.id * 1000 WHERE a.id BETWEEN %s AND %s",
            lambda run: (run, run + 5),
        ),
        "pairs in a subquery": (
            "SELECT count(*) FROM events WHERE (tenant, at) IN (SELECT tenant, at FROM events WHERE id <= %s)",
            lambda run: (50 + run,),
        ),
        "three tables, the filtered one last": (
            "SELECT e.body, a.name FROM events e JOIN accounts a ON a.id = e.tenant JOIN documents d ON d.id = e.id WHERE d.owner = %s",
            lambda run: (run,),
        ),
        "listed events, sorted": (
            "SELECT e.id, e.body FROM unnest(%s::bigint[]) x(id) JOIN events e USING (id) ORDER BY e.body, e.id",
            lambda run: ([(run * 131 + step * 8191) % rows for step in range(20)],),
        ),
        "a chain of 300 steps": (
            "WITH RECURSIVE w(id, n) AS (SELECT %s::bigint, 0 UNION ALL SELECT e.id + 7, n + 1 FROM w JOIN events e USING (id) WHERE n < 300) SELECT max(id) FROM w",
            lambda run: (run + 1,),
        ),
        "an update from a list": (
            "UPDATE events SET body = 'listed' FROM unnest(%s::bigint[]) x(id) WHERE events.id = x.id RETURNING events.id",
            lambda run: ([(run * 131 + step * 8191) % rows for step in range(50)],),
        ),
        "the next number": ("SELECT nextval('numbers')", lambda run: ()),
        "the account that a function names": ("SELECT name FROM accounts WHERE id = own_account()", lambda run: ()),
        "an insert from arrays": (
            "INSERT INTO notes SELECT nextval('numbers'), * FROM unnest(%s::int[], %s::text[])",
            lambda run: ([run] * 10, ["note"] * 10),
        ),
        "an insert with a subquery": (
            "INSERT INTO notes VALUES (nextval('numbers'), %s, (SELECT name FROM accounts WHERE id = %s))",
            lambda run: (run, run),
        ),
        "an update that WITH records": (
            "WITH seen AS (UPDATE events SET body = 'seen' WHERE id = %s RETURNING tenant) INSERT INTO notes SELECT nextval('numbers'), tenant FROM seen",
            lambda run: (run + 1,),
        ),
    }


def load(server: servers.Server, rows: int) -> psycopg.Connection:
    connection = psycopg.connect(server.url(), autocommit=True)
    connection.execute("CREATE EXTENSION IF NOT EXISTS vector")
    connection.execute(SETUP.format(rows=rows, documents=min(rows, DOCUMENTS)))
    connection.execute("VACUUM")
    connection.execute("ANALYZE")
    return connection


@contextlib.contextmanager
def writing(server: servers.Server, first: int, rate: int) -> Iterator[None]:
    """Inserts so many rows a second, in batches, until the end of the block."""
    stop = threading.Event()

    def write() -> None:
        with psycopg.connect(server.url(), autocommit=True) as connection:
            begun, done = time.perf_counter(), 0
            while not stop.is_set():
                due = int((time.perf_counter() - begun) * rate) - done
                if due > 0:
                    connection.execute(
                        "INSERT INTO events SELECT g, g %% 500, now(), 1, 'new' FROM generate_series(%s::bigint, %s::bigint) g",
                        (first + done, first + done + due - 1),
                    )
                    done += due
                stop.wait(0.01)

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


def measure(cursors: list[psycopg.Cursor], text: str, arguments: Arguments) -> tuple[float, float, bool]:
    """The median milliseconds of both servers, and whether their answers agree."""
    times: list[list[float]] = [[], []]
    agree = True
    for run in range(RUNS):
        answers = []
        for cursor, of in zip(cursors, times, strict=True):
            begun = time.perf_counter()
            cursor.execute(text, arguments(run) or None)
            rows = cursor.fetchall() if cursor.description else []
            of.append(time.perf_counter() - begun)
            # Searches are approximate, so only the number of their rows has to agree.
            answers.append((cursor.rowcount, [] if "<->" in text else sorted(map(repr, rows))))
        agree &= answers[0] == answers[1]
        if sum(map(sum, times)) > SECONDS_MAX:
            break
    ours, theirs = (statistics.median(of[len(of) // 4 :]) * 1000 for of in times)
    return ours, theirs, agree


def compare(program: str, rows: int, rate: int, names: list[str]) -> bool:
    with contextlib.ExitStack() as stack:
        both = [
            stack.enter_context(servers.quiver(program)),
            stack.enter_context(servers.pgvector()),
        ]
        connections = [load(server, rows) for server in both]
        if rate:
            for server in both:
                stack.enter_context(writing(server, rows + 1, rate))
        slow, different = [], []
        for name, (text, arguments) in statements(rows).items():
            if names and name not in names:
                continue
            cells = []
            for cursor_class, label in [(psycopg.Cursor, name), (psycopg.ClientCursor, f"{name} (with literals)")]:
                ours, theirs, agree = measure([cursor_class(it) for it in connections], text, arguments)
                cells.append(f"{ours:.2f} | {theirs:.2f} | {ours / theirs:.1f}")
                if ours > RATIO * theirs and ours > EQUAL_MS:
                    slow.append(label)
                if not agree and not rate:
                    different.append(label)
            print(f"| {name} | {' | '.join(cells)} |", flush=True)
        print(f"more than {RATIO:g} times as long: {'; '.join(slow) or 'none'}")
        print(f"different answers: {'; '.join(different) or 'none'}")
        return not slow and not different


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", help="a quiver binary")
    parser.add_argument("names", nargs="*", help="only these statements")
    parser.add_argument("--rows", type=int, default=1_000_000)
    parser.add_argument(
        "--writes",
        type=int,
        default=0,
        help="rows a second that another client inserts",
    )
    options = parser.parse_args()
    if not compare(options.program, options.rows, options.writes, options.names):
        sys.exit(1)


if __name__ == "__main__":
    main()
