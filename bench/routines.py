"""Functions, triggers and a PL/pgSQL loop, beside PostgreSQL, in one run.

    target/bench/bin/python bench/routines.py PROGRAM

Each figure is the median time at the client.
"""

import argparse
import statistics
import time
from collections.abc import Callable

import numpy as np
import psycopg
import wire
from harness import servers

ROWS, VECTORS, DIM = 100_000, 10_000, 16
SEARCH = "SELECT d.id FROM docs d ORDER BY d.embedding <=> {query} LIMIT {count}"
BODY = SEARCH.format(query="query", count="k")
SCHEMA = f"""
CREATE TABLE docs AS SELECT id, ARRAY[{", ".join(["random()"] * DIM)}]::vector({DIM}) AS embedding
    FROM generate_series(1, {VECTORS}) AS id;
CREATE INDEX ON docs USING hnsw (embedding vector_cosine_ops);
CREATE FUNCTION in_sql(query vector, k int) RETURNS TABLE (id int) LANGUAGE sql STABLE AS '{BODY}';
CREATE FUNCTION in_plpgsql(query vector, k int) RETURNS TABLE (id int) LANGUAGE plpgsql STABLE
    AS 'BEGIN RETURN QUERY {BODY}; END';
CREATE TABLE notes (id int PRIMARY KEY, body text, updated_at timestamptz);
CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.updated_at := now(); RETURN NEW; END';
CREATE TRIGGER touch BEFORE INSERT OR UPDATE ON notes FOR EACH ROW EXECUTE FUNCTION touch();
"""
LOOP = f"DO 'DECLARE total bigint := 0; BEGIN FOR n IN 1..{ROWS} LOOP total := total + n; END LOOP; END'"
OTHER_STEPS = {
    "numeric": "total := total + n * 1.5",
    "text": "label := 'row ' || n",
    "md5": "label := md5(n::text)",
    "random": "label := chr(97 + floor(random() * 26)::int)",
}
OTHER_LOOP = f"DO $$ DECLARE total numeric := 0; label text; BEGIN FOR n IN 1..{ROWS} LOOP {{}}; END LOOP; END $$"
MERGE = """MERGE INTO notes USING {} AS s (id) ON notes.id = s.id
    WHEN MATCHED THEN UPDATE SET body = 'merged' WHEN NOT MATCHED THEN INSERT VALUES (s.id)"""
TEMPORARY = "CREATE TEMP TABLE hits ON COMMIT DROP AS SELECT generate_series(1, 100) AS id; SELECT sum(id) FROM hits"
LINES = "".join(f"{id}\tnote {id}\n" for id in range(ROWS))

# Each trigger runs beside an UPDATE of all rows of a small table, and each step in a loop of as many turns.
FEW = 2_000
ACCOUNTS = f"""
CREATE TABLE accounts AS SELECT id, mod(id, 50) AS team, 'name ' || id AS name, 0 AS n FROM generate_series(1, {FEW}) AS id;
ALTER TABLE accounts ADD PRIMARY KEY (id);
CREATE TABLE teams AS SELECT id, 0 AS changes FROM generate_series(0, 49) AS id;
ALTER TABLE teams ADD PRIMARY KEY (id);
CREATE TABLE audit (id bigserial PRIMARY KEY, at timestamptz DEFAULT now(), action text, old jsonb, new jsonb);
"""
AUDIT_OF_CHANGES = """
INSERT INTO audit (new) SELECT jsonb_object_agg(key, value) FROM jsonb_each(to_jsonb(NEW))
WHERE to_jsonb(OLD) -> key IS DISTINCT FROM value
"""
TRIGGERS = {
    "an audit trigger": ("AFTER", "INSERT INTO audit (action, old, new) VALUES (TG_OP, to_jsonb(OLD), to_jsonb(NEW))"),
    "an audit of changed fields": ("AFTER", AUDIT_OF_CHANGES),
    "a trigger that counts": ("AFTER", "UPDATE teams SET changes = changes + 1 WHERE id = NEW.team"),
    "a trigger that upserts": (
        "AFTER",
        "INSERT INTO teams VALUES (NEW.team, 1) ON CONFLICT (id) DO UPDATE SET changes = teams.changes + 1",
    ),
    "a trigger that looks up": (
        "BEFORE",
        "IF NOT EXISTS (SELECT FROM teams WHERE id = NEW.team) THEN RAISE 'no such team'; END IF",
    ),
    "a trigger that compares rows": ("BEFORE", "IF NEW IS DISTINCT FROM OLD THEN NEW.name := 'changed'; END IF"),
}
TRIGGER = """
CREATE OR REPLACE FUNCTION fire() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {1}; RETURN NEW; END $$;
CREATE OR REPLACE TRIGGER fire {0} UPDATE ON accounts FOR EACH ROW EXECUTE FUNCTION fire();
"""
STATEMENT_STEPS = {
    "INSERT": "INSERT INTO audit (action) VALUES ('step ' || turn)",
    "SELECT": "SELECT name INTO label FROM accounts WHERE id = turn",
    "UPDATE": "UPDATE accounts SET n = n + 1 WHERE id = turn",
}
STATEMENT_LOOP = f"DO $$ DECLARE label text; BEGIN FOR turn IN 1..{FEW} LOOP {{}}; END LOOP; END $$"

# One statement calls each function for all rows of the small table.
BODIES = {
    "branches": "IF node % 3 > 0 THEN label := to_char(date '2024-01-01' + node, 'Mon'); END IF",
    "loops": "WHILE node > 0 LOOP label := chr(97 + node % 4) || label; node := node / 4; END LOOP",
    "looks up": "SELECT name INTO label FROM accounts WHERE id = node",
    "walks a tree": "WHILE node > 1 LOOP SELECT id / 8 INTO node FROM accounts WHERE id = node; END LOOP",
    "loops over rows": "FOR label IN SELECT name FROM accounts WHERE id IN (node, node + 1) ORDER BY id LOOP END LOOP",
}
FUNCTION = """
CREATE OR REPLACE FUNCTION labelled(node int) RETURNS text LANGUAGE plpgsql STABLE
AS $$ DECLARE label text := ''; BEGIN {}; RETURN label; END $$
"""


def milliseconds(work: Callable[[], object], turns: int) -> float:
    spent = []
    for _ in range(turns):
        begun = time.perf_counter()
        work()
        spent.append((time.perf_counter() - begun) * 1e3)
    return statistics.median(spent)


def measure(connection: psycopg.Connection) -> dict[str, float]:
    connection.execute(SCHEMA, prepare=False)
    connection.execute(ACCOUNTS, prepare=False)
    connection.execute("VACUUM ANALYZE docs, accounts, teams")
    query = wire.Vector(np.random.default_rng(1).random(DIM, dtype=np.float32))

    def statement(sql: str, turns: int, *values: object) -> float:
        return milliseconds(lambda: connection.execute(sql, values, prepare=True), turns)

    def load() -> None:
        connection.execute("TRUNCATE notes")
        with connection.cursor().copy("COPY notes (id, body) FROM STDIN") as copy:
            copy.write(LINES)

    def with_trigger(timing: str, body: str) -> float:
        connection.execute(TRIGGER.format(timing, body), prepare=False)
        return statement("UPDATE accounts SET n = n + 1", 7)

    def with_function(body: str) -> float:
        connection.execute(FUNCTION.format(body), prepare=False)
        return statement("SELECT max(labelled(id)) FROM accounts", 9)

    return {
        "search": statement(SEARCH.format(query="%b::vector", count=10), 1_000, query),
        "search in an SQL function": statement("SELECT * FROM in_sql(%b::vector, 10)", 1_000, query),
        "search in a PL/pgSQL function": statement("SELECT * FROM in_plpgsql(%b::vector, 10)", 1_000, query),
        f"COPY of {ROWS:,} rows with a trigger": milliseconds(load, 5),
        "UPDATE of one row with a trigger": statement("UPDATE notes SET body = 'new' WHERE id = %s", 1_000, 7),
        f"UPDATE of {ROWS:,} rows with a trigger": statement("UPDATE notes SET body = 'all'", 5),
        f"loop of {ROWS:,} steps": statement(LOOP, 9),
        **{f"the loop with {name}": statement(OTHER_LOOP.format(step), 9) for name, step in OTHER_STEPS.items()},
        "MERGE of one row with a trigger": statement(MERGE.format("(VALUES (%s::int))"), 1_000, 7),
        f"MERGE of {ROWS:,} rows with a trigger": statement(MERGE.format(f"generate_series(1, {ROWS})"), 5),
        "a temporary table of 100 rows": milliseconds(lambda: connection.execute(TEMPORARY, prepare=False), 200),
        **{
            f"loop of {FEW:,} times {name}": statement(STATEMENT_LOOP.format(step), 7)
            for name, step in STATEMENT_STEPS.items()
        },
        **{f"{FEW:,} calls, a function that {name}": with_function(body) for name, body in BODIES.items()},
        **{f"{FEW:,} rows, {name}": with_trigger(*trigger) for name, trigger in TRIGGERS.items()},
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", help="a quiver binary")
    figures = []
    for start in [servers.quiver(parser.parse_args().program), servers.pgvector(shared_buffers="1GB")]:
        with start as server, wire.connect(server.url()) as connection:
            figures.append(measure(connection))
    own, other = figures
    print(f"{'ms':44}{'Quiver':>10}{'PostgreSQL':>12}{'ratio':>8}")
    for name, spent in own.items():
        print(f"{name:44}{spent:10.3f}{other[name]:12.3f}{spent / other[name]:8.2f}")


if __name__ == "__main__":
    main()
