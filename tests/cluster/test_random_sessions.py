"""Random sessions get the same answers through a follower as on the leader: rows, errors, transaction status and reported settings."""

import random
from collections.abc import Iterator

import psycopg
import pytest
from harness import nodes, runs
from psycopg import pq
from test_reads import on_follower

SEEDS, STEPS = runs.sized(12, 100), 24
SETTINGS = ["TimeZone", "search_path", "app.mark", "transaction_isolation", "transaction_read_only"]
SHOW = "SELECT current_user, chr(233), " + ", ".join(f"current_setting('{name}', true)" for name in SETTINGS)
INSERT = "INSERT INTO t SELECT count(*), current_user || current_setting('TimeZone') FROM t RETURNING *"
CONTROL = """BEGIN; BEGIN; COMMIT; COMMIT; ROLLBACK; SAVEPOINT a; ROLLBACK TO a; RELEASE a; COMMIT AND CHAIN
    ; BEGIN ISOLATION LEVEL REPEATABLE READ; SET TRANSACTION READ ONLY; SELECT 1 / 0; DISCARD ALL; DEALLOCATE ALL"""
CHANGES = [
    f"SET {scope} {change}"
    for scope in ["SESSION", "LOCAL"]
    for change in ["TIME ZONE 'Asia/Tokyo'", "search_path = other", "ROLE guest", "client_encoding = 'LATIN1'"]
]
STATEMENTS = [
    *CONTROL.split(";"),
    *CHANGES,
    "RESET ALL",
    "RESET ROLE",
    "SELECT set_config('app.mark', 'here', false)",
    "SELECT set_config('app.mark', 'there', false), pg_advisory_xact_lock(1)",
    "INSERT INTO t VALUES (0, 'first')",
    *[INSERT, SHOW, "SELECT * FROM t ORDER BY 1"] * 4,
]
PREPARED = {b"reads": b"SELECT count(*) FROM t", b"writes": b"UPDATE t SET note = note || 'x'"}

# A way to send, and what is sent that way.
Step = tuple[str, list[bytes]]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[nodes.Cluster]:
    with nodes.cluster(nodes.binary(), str(tmp_path_factory.mktemp("random"))) as cluster:
        cluster.execute("CREATE ROLE guest; CREATE SCHEMA other; CREATE TABLE t (id int PRIMARY KEY, note text)")
        cluster.execute("CREATE TABLE other.t (id int PRIMARY KEY, note text)")
        cluster.execute("GRANT USAGE ON SCHEMA other TO guest; GRANT ALL ON t, other.t TO guest")
        yield cluster


def random_step(dice: random.Random) -> Step:
    way = dice.choices(["string", "pipeline", "prepare", "execute"], [4, 4, 1, 2])[0]
    if way in ("prepare", "execute"):
        return way, [dice.choice(list(PREPARED))]
    return way, [statement.encode() for statement in dice.choices(STATEMENTS, k=dice.choice([1, 1, 2, 4]))]


def send(wire: pq.abc.PGconn, way: str, sent: list[bytes]) -> list:
    if way == "string":
        return [wire.exec_(b";".join(sent))]
    if way == "prepare":
        return [wire.prepare(sent[0], PREPARED[sent[0]])]
    if way == "execute":
        return [wire.exec_prepared(sent[0], None)]
    wire.enter_pipeline_mode()
    for statement in sent:
        wire.send_query_params(statement, None)
    wire.pipeline_sync()
    # A None follows each statement's result, and the Sync has a result of its own.
    results = [wire.get_result() for _ in range(2 * len(sent) + 1)]
    wire.exit_pipeline_mode()
    return results[:-1:2]


def observed(cluster: nodes.Cluster, connection: psycopg.Connection, steps: list[Step]) -> list[tuple]:
    cluster.execute("DELETE FROM t; DELETE FROM other.t")
    wire, seen = connection.pgconn, []
    for step in steps:
        for result in send(wire, *step):
            values = [result.get_value(row, at) for row in range(result.ntuples) for at in range(result.nfields)]
            seen.append((step, result.command_status, result.error_field(pq.DiagnosticField.SQLSTATE), values))
        reported = [wire.parameter_status(name) for name in [b"TimeZone", b"client_encoding", b"is_superuser"]]
        seen.append((step, wire.transaction_status, reported))
    wire.exec_(b"ROLLBACK")
    connection.close()
    return seen


@pytest.mark.slow
def test_a_follower_answers_as_the_leader(cluster: nodes.Cluster) -> None:
    for seed in range((runs.SEED - 1) * SEEDS, runs.SEED * SEEDS):
        dice = random.Random(seed)
        steps = [random_step(dice) for _ in range(STEPS)]
        expected = observed(cluster, cluster.connect(cluster.leader()), steps)
        assert observed(cluster, on_follower(cluster), steps) == expected, f"seed {seed}"


@pytest.mark.parametrize("ending", [b"ROLLBACK", b"ROLLBACK TO a; RELEASE a", b"/* \xe9 */ COMMIT AND CHAIN", b"end"])
def test_a_string_leaves_a_failed_transaction_and_writes(cluster: nodes.Cluster, ending: bytes) -> None:
    begin = [b"BEGIN", b"SAVEPOINT a", b"SET TIME ZONE 'Asia/Tokyo'", b"SET client_encoding = 'LATIN1'"]
    steps = [("string", sent) for sent in [begin, [b"SELECT 1 / 0"], [ending, INSERT.encode()], [SHOW.encode()]]]
    expected = observed(cluster, cluster.connect(cluster.leader()), steps)
    assert observed(cluster, on_follower(cluster), steps) == expected
