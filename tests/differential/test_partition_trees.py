"""Partitioned tables give PostgreSQL's rows and errors, on one server, through a follower and with query nodes.

Each file in `partitions` has one statement a line, and they run in order on both servers. A line between `-- try` and `-- end` runs in a
transaction that is rolled back: twice as text and twice prepared, with the rows in memory, and again after VACUUM has written segments.
Such a line may have several statements, of which the last result or the first error counts.
"""

import contextlib
import dataclasses
import itertools
import os
import pathlib
import random
from collections.abc import Iterator

import psycopg
import pytest
from harness import runs, servers
from psycopg import pq

SCRIPTS = sorted((pathlib.Path(__file__).parent / "partitions").glob("*.sql"))
DATABASE = "partition_trees"


class Client:
    """A session in a database of its own."""

    def __init__(self, connection: psycopg.Connection):
        self.pgconn = connection.pgconn
        self.prepared: dict[str, bytes] = {}

    def run(self, text: str) -> tuple:
        return answer(self.pgconn.exec_(text.encode()), text)

    def run_prepared(self, text: str) -> tuple:
        if text not in self.prepared:
            name = f"s{len(self.prepared)}".encode()
            result = self.pgconn.prepare(name, text.encode())
            if result.status == pq.ExecStatus.FATAL_ERROR:
                return answer(result, text)
            self.prepared[text] = name
        return answer(self.pgconn.exec_prepared(self.prepared[text], []), text)

    def attempts(self, text: str) -> list[tuple]:
        answers = []
        for run in [self.run] * 2 + ([] if ";" in text else [self.run_prepared] * 2):
            self.run("BEGIN")
            answers.append(run(text))
            self.run("ROLLBACK")
        return answers


def answer(result: pq.PGresult, text: str) -> tuple:
    if result.status == pq.ExecStatus.FATAL_ERROR:
        message = None if text.endswith("-- SQLSTATE only") else result.error_field(pq.DiagnosticField.MESSAGE_PRIMARY)
        return result.error_field(pq.DiagnosticField.SQLSTATE), message
    rows = [[result.get_value(i, j) for j in range(result.nfields)] for i in range(result.ntuples)]
    return result.command_status, rows if "ORDER BY" in text else sorted(rows, key=repr)


@contextlib.contextmanager
def client_of(server: servers.Server) -> Iterator[Client]:
    with psycopg.connect(server.url(), autocommit=True) as admin:
        admin.execute(f"CREATE DATABASE {DATABASE}")
        try:
            with psycopg.connect(dataclasses.replace(server, database=DATABASE).url(), autocommit=True) as connection:
                connection.execute("CREATE EXTENSION IF NOT EXISTS vector; SET timezone = 'UTC'")
                yield Client(connection)
        finally:
            admin.execute(f"DROP DATABASE {DATABASE} WITH (FORCE)")


def steps(script: pathlib.Path) -> Iterator[tuple[str, str, bool]]:
    """For each run of a line: where it is, its text, and whether it is rolled back."""
    tried = None
    for number, text in enumerate(script.read_text().splitlines(), 1):
        if text == "-- try":
            tried = []
        elif text == "-- end":
            yield from ((f"{number}", text, True) for number, text in tried)
            yield f"{number}", "VACUUM", False
            yield from ((f"{number}, in segments", text, True) for number, text in tried)
            tried = None
        elif not text or text.startswith("--"):
            continue
        elif tried is None:
            yield f"{number}", text, False
        else:
            tried.append((number, text))


@pytest.fixture(scope="module", params=["single", "follower", "query-nodes"])
def tested(request):
    with servers.TOPOLOGIES[request.param](os.environ["QUIVER_BIN"]) as started:
        yield started


@pytest.mark.slow
@pytest.mark.one_of("tested")
@pytest.mark.parametrize("script", SCRIPTS, ids=lambda it: it.stem)
def test_answers_are_those_of_postgresql(reference, tested, script):
    differences = {}
    with client_of(servers.at(reference.url)) as theirs, client_of(tested) as ours:
        for place, text, is_tried in steps(script):
            expected, found = (it.attempts(text) if is_tried else [it.run(text)] for it in (theirs, ours))
            assert is_tried or isinstance(expected[0][1], list) or text.endswith("-- fails"), f"{text}: {expected}"
            for run, (one, other) in enumerate(zip(expected, found, strict=True)):
                if one != other:
                    shown = f"line {place}, run {run}: {text}\n  PostgreSQL: {one!s:.600}\n  Quiver: {other!s:.600}"
                    differences.setdefault(text, shown)
    assert not differences, "\n".join(differences.values())


# For each type, ascending values that bounds, rows and conditions are made of.
VALUES = {
    "int": [str(it) for it in range(-3, 6)],
    "text": ["", "A", "a", "a ", "aa", "ab", "b", "z", "é"],
    "char(2)": ["", "A", "a", "aa", "ab", "b", "z"],
    "numeric": ["-10", "-1.5", "0", "0.25", "1.0", "2", "1e20", "NaN"],
    "numeric(4,1)": ["-10", "-1.5", "0", "0.2", "1.0", "2", "100"],
    "float8": ["-Infinity", "-1.5", "0", "0.25", "2", "Infinity", "NaN"],
    "date": [
        "-infinity",
        "1960-01-01",
        "2024-01-01",
        "2024-01-02",
        "2024-03-01",
        "infinity",
    ],
    "interval": ["-1 day", "0", "1 hour", "24 hours", "29 days", "1 month", "1 year"],
}
TREES, CONDITIONS = runs.sized(5, 12), 40


def random_bounds(rng: random.Random, types: dict[str, str]) -> tuple[str, list[str]]:
    """A PARTITION BY clause, and bounds that leave no row without a partition."""
    strategy = rng.choice(["RANGE", "RANGE", "LIST", "HASH"])
    keys = rng.sample(sorted(types), 1 if strategy == "LIST" else rng.randint(1, 2))
    values = [[f"'{it}'" for it in VALUES[types[key]]] for key in keys]
    if strategy == "HASH":
        bounds = [f"FOR VALUES WITH (MODULUS {m}, REMAINDER {r})" for m, r in [(2, 0), (4, 1), (4, 3)]]
    elif strategy == "LIST":
        listed = rng.sample([*values[0], "NULL"], 6)
        bounds = [
            *(f"FOR VALUES IN ({', '.join(it)})" for it in [listed[:1], listed[1:3], listed[3:]]),
            "DEFAULT",
        ]
    else:
        later = [["MINVALUE", *it, "MAXVALUE"] for it in values[1:]]
        edges = [
            ("MINVALUE",) * len(keys),
            *itertools.product(values[0], *later),
            ("MAXVALUE",) * len(keys),
        ]
        chosen = [", ".join(edges[at]) for at in sorted(rng.sample(range(len(edges)), 5))]
        ranges = rng.sample(list(itertools.pairwise(chosen)), 3)
        bounds = [
            *(f"FOR VALUES FROM ({low}) TO ({high})" for low, high in ranges),
            "DEFAULT",
        ]
    return f"PARTITION BY {strategy} ({', '.join(keys)})", bounds


def random_condition(rng: random.Random, types: dict[str, str], depth: int = 2) -> str:
    if depth and rng.random() < 0.6:
        one, other = (random_condition(rng, types, depth - 1) for _ in range(2))
        return rng.choice([f"({one} AND {other})"] * 3 + [f"({one} OR {other})", f"NOT ({one})"])
    key = rng.choice(sorted(types))
    one, other = (f"'{it}'" for it in rng.choices(VALUES[types[key]], k=2))
    compared = f"{key} {rng.choice(['=', '=', '<', '<=', '>', '>=', '<>'])} {one}"
    rarer = [
        f"IN ({one}, {other})",
        f"BETWEEN {one} AND {other}",
        "IS NULL",
        "IS NOT NULL",
        f"IN ({one}, NULL)",
    ]
    return compared if rng.random() < 0.65 else f"{key} {rng.choice(rarer)}"


@pytest.mark.slow
def test_pruning_loses_no_row(request, reference, quiver):
    rng, differences = random.Random(request.config.getoption("--seed")), []
    with (
        client_of(servers.at(reference.url)) as theirs,
        client_of(servers.at(quiver.url)) as ours,
    ):
        for _ in range(TREES):
            types = {name: rng.choice(sorted(VALUES)) for name in "ab"}
            (top, bounds), (below, lower_bounds) = (random_bounds(rng, types) for _ in range(2))
            divided = rng.randrange(len(bounds))
            setup = [
                "DROP TABLE IF EXISTS t",
                f"CREATE TABLE t (a {types['a']}, b {types['b']}) {top}",
            ]
            setup += [
                f"CREATE TABLE t{at} PARTITION OF t {it} {below * (at == divided)}" for at, it in enumerate(bounds)
            ]
            setup += [f"CREATE TABLE u{at} PARTITION OF t{divided} {it}" for at, it in enumerate(lower_bounds)]
            rows = itertools.product(*([*(f"'{it}'" for it in VALUES[ty]), "NULL"] for ty in types.values()))
            setup.append(f"INSERT INTO t VALUES {', '.join(f'({a}, {b})' for a, b in rows)}")
            made = "; ".join(setup)
            assert ours.run(made) == theirs.run(made) and isinstance(theirs.run("TABLE t")[1], list), made
            for _ in range(CONDITIONS):
                query = f"SELECT tableoid::regclass, count(*) FROM t WHERE {random_condition(rng, types)} GROUP BY 1"
                # The reference prunes nothing, so it cannot share a mistake.
                expected = theirs.run(f"SET enable_partition_pruning = off; {query}")
                if expected != (found := ours.run(query)):
                    differences.append(f"{made}\n{query}\n  PostgreSQL: {expected}\n  Quiver: {found}")
    assert not differences, "\n".join(differences[:3])
