"""Joins, aggregates, windows and sorts on query nodes give what they give on one node."""

import collections
import os
import pathlib
import re
import signal
import threading
import urllib.request
from collections.abc import Iterator

import prerequisites
import psycopg
import pytest
from harness import nodes, runs, servers
from harness.queries import SETUP, queries
from test_stateless import asked, plan, shared

TABLES = """
CREATE TYPE mood AS ENUM ('sad', 'glad');
CREATE TABLE sales (
    id int PRIMARY KEY, shop int, price numeric(10, 2), weight float8, note text, at timestamptz, day date, tags text[],
    meta jsonb, v vector(2), mood mood
) WITH (shards = 6);
INSERT INTO sales
SELECT g, nullif(g % 53, 7), g % 1000 / 4.0, g % 17, CASE WHEN g % 3 = 0 THEN (g % 90)::text ELSE 'note ' || g % 90 END,
    '2024-03-01'::timestamptz + g * interval '7 minutes', '2024-01-01'::date + g % 400, ARRAY['t' || g % 5, 't' || g % 7],
    jsonb_build_object('size', g % 9), ARRAY[g % 5, g % 3]::vector, (ARRAY['sad', 'glad'])[g % 2 + 1]::mood
FROM generate_series(1, 36000) g;
CREATE TABLE shops (id int PRIMARY KEY, name text, region int) WITH (shards = 2);
INSERT INTO shops SELECT g, 'shop ' || g, g % 4 FROM generate_series(0, 45) g;
CREATE TABLE returns AS SELECT nullif(g % 300, 0) * 100 AS sale FROM generate_series(1, 3000) g;
"""

GROUPED = "SELECT shop, count(*), sum(price), avg(price), min(note), max(at) FROM sales GROUP BY 1 ORDER BY 1"
JOINED = "SELECT region, sum(price * (1 - weight::int)) FROM sales s JOIN shops h ON h.id = shop GROUP BY 1 ORDER BY 1"
SORTED = "SELECT id, note FROM sales ORDER BY weight DESC, shop NULLS FIRST, id LIMIT 30 OFFSET 5"
# Too many rows for the gateway to look their partners up, and so few keys that each node does.
BY_KEY = "SELECT count(*), sum(price) FROM returns JOIN sales ON id = sale"
SPREAD = [
    BY_KEY,
    "SELECT count(*) FROM sales WHERE id IN (SELECT sale FROM returns)",
    GROUPED,
    JOINED,
    SORTED,
    "SELECT s.id, name FROM sales s JOIN shops h ON h.id = shop ORDER BY price DESC, s.id LIMIT 10",
    "SELECT id FROM sales WHERE note LIKE '%7' ORDER BY price, id DESC",
    "SELECT count(*), count(DISTINCT shop), count(DISTINCT note), bool_or(weight > 15), avg(v)::text FROM sales",
    "SELECT count(*) FILTER (WHERE day > '2024-06-01'), sum(id::bigint) FROM sales WHERE shop IN (1, 2, 3, 5, 8)",
    "SELECT sum(id) FROM sales WHERE id < 0 OR weight = 99",
    "SELECT date_trunc('day', at), extract(hour FROM at), count(*) FROM sales GROUP BY 1, 2 ORDER BY 1, 2",
    # These functions are so slow in a debug build that, over all rows, a busy node would seem to have stalled.
    """SELECT to_char(at + interval '1 month', 'YYYY-MM'), max(at::text), max(day + 1) FROM sales WHERE id % 11 = 0
    GROUP BY 1 ORDER BY 1""",
    "SELECT count(*) FROM sales WHERE at < now() AND note <> current_user AND at::date < day",
    "SELECT meta->>'size', count(*) FROM sales WHERE meta ? 'size' AND 't3' = ANY (tags) GROUP BY 1 ORDER BY 1",
    "SELECT sum(note::int) FROM sales WHERE note ~ '^[0-9]+$' AND note::int > 10",
    "SELECT sum(CASE WHEN weight <> 0 THEN 10 / weight::int END), max(coalesce(shop, -1)) FROM sales",
    "SELECT count(*) FROM sales WHERE price > (SELECT avg(price) FROM sales)",
    f"SELECT count(*) FROM sales WHERE shop <> ALL (ARRAY{list(range(0, 60, 2))})",
    "SELECT shop % 3, mood, count(*) FROM sales GROUP BY ROLLUP (1, 2) ORDER BY 1, 2, 3",
    "SELECT DISTINCT upper(note) FROM sales ORDER BY 1",
    "SELECT count(*), count(name) FROM sales LEFT JOIN shops h ON h.id = shop AND region < weight",
    "SELECT count(*) FROM sales WHERE NOT EXISTS (SELECT FROM shops h WHERE h.id = shop)",
    "SELECT count(*) FROM sales a JOIN sales b ON a.id = b.id + 1 WHERE a.weight = 3",
    "SELECT id, rank() OVER (PARTITION BY shop ORDER BY price, id) FROM sales WHERE weight = 1 ORDER BY 1",
    "SELECT count(*) FROM sales WHERE v <-> '[1,1]' < 1.5",
]
SELF_JOIN = "FROM sales a {} JOIN sales b ON a.shop * 700 + a.id % 700 = b.id + 900"
SHUFFLED = [
    *(f"SELECT count(*), count(a.id), sum(b.price) {SELF_JOIN.format(kind)}" for kind in ["", "LEFT", "FULL"]),
    "SELECT h.id, count(note) FROM shops h LEFT JOIN sales ON shop = h.id AND weight > 15 GROUP BY 1 ORDER BY 1",
    "SELECT count(*) FROM shops h WHERE NOT EXISTS (SELECT FROM sales WHERE shop = h.id AND weight > region)",
    "SELECT count(*), max(n) FROM (SELECT id % 5000, count(*) AS n FROM sales GROUP BY 1 HAVING sum(weight) > 60) g",
    "SELECT shop, count(*) FROM sales WHERE weight = 99 GROUP BY ROLLUP (1)",
    # These keys are equal although their bytes are not.
    "SELECT count(*) FROM (SELECT DISTINCT weight * (id % 3 - 1) FROM sales) d",
    "SELECT count(*) FROM (SELECT DISTINCT round(price::numeric, 2 + id % 2) FROM sales) d",
    """SELECT sum(r), sum(running), max(before) FROM (
        SELECT rank() OVER w AS r, sum(price) OVER w AS running, lag(note, 2, 'none') OVER w AS before
        FROM sales WHERE weight < 3 WINDOW w AS (PARTITION BY shop ORDER BY id)) w""",
    "SELECT shop, id, count(*) OVER (PARTITION BY shop ORDER BY id) FROM sales WHERE weight = 1 ORDER BY 1, 2",
    "SELECT sum(r) FROM (SELECT rank() OVER (PARTITION BY shop ORDER BY price::numeric, tags) AS r FROM sales) w",
]
# datafusion-proto would drop a part of these windows, and the last query collects values in the order of its window.
WINDOWS_ON_THE_GATEWAY = [
    "SELECT sum(n) FROM (SELECT count(*) FILTER (WHERE id > 9000) OVER (PARTITION BY shop) AS n FROM sales) w",
    """SELECT sum(a), sum(b * id) FROM (SELECT id, lag(shop) OVER (PARTITION BY day ORDER BY id) AS a,
        lag(shop) OVER (PARTITION BY day ORDER BY id DESC) AS b FROM sales WHERE weight = 1) w""",
    """SELECT array_agg(r) FROM (SELECT rank() OVER (PARTITION BY shop ORDER BY id) AS r FROM sales
        WHERE weight = 1 ORDER BY shop, id) w""",
]
ON_THE_GATEWAY = [
    "SELECT count(*) FROM sales",
    "SELECT sum(price) FROM sales WHERE id = 7",
    "SELECT id FROM sales ORDER BY id LIMIT 3",
    "SELECT id FROM sales JOIN shops USING (id) LIMIT 3",
    "SELECT sum(price) FROM sales WHERE random() < 2",
    "SELECT max(mood::text) FROM sales",
]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[nodes.Cluster]:
    with shared(tmp_path_factory.mktemp("scans"), 1) as cluster:
        with cluster.connect() as connection:
            connection.execute(TABLES)
            connection.execute("VACUUM")
        cluster.add_stateless("query", 11, 12, 13)
        yield cluster


@pytest.fixture
def session(cluster: nodes.Cluster) -> Iterator[psycopg.Connection]:
    with cluster.connect() as connection:
        connection.execute("SET quiver.spread_scans = on; SET TimeZone = 'America/New_York'")
        cluster.wait_for("three query nodes answer", lambda: len(asked(connection, GROUPED)) == 3)
        yield connection


def on_one_node(session: psycopg.Connection, query: str, values: list | None = None) -> list[tuple]:
    session.execute("SET quiver.spread_scans = off")
    try:
        return session.execute(query, values).fetchall()
    finally:
        session.execute("SET quiver.spread_scans = on")


def plan_of_one_attempt(session: psycopg.Connection, query: str) -> str:
    # On a busy machine an attempt may be hedged. A plan that fails on its nodes is run again every time.
    for _ in range(20):
        if "asked_again" not in (explained := plan(session, query)):
            break
    assert "query node" in explained and "asked_again" not in explained, explained
    return explained


@pytest.mark.slow(share=4)
@pytest.mark.parametrize("query", SPREAD)
def test_a_spread_query_gives_the_same_rows(session: psycopg.Connection, query: str) -> None:
    plan_of_one_attempt(session, query)
    assert session.execute(query).fetchall() == on_one_node(session, query)


@pytest.mark.slow(share=3)
@pytest.mark.share(2)
@pytest.mark.parametrize("query", SHUFFLED)
def test_a_shuffled_query_gives_the_same_rows(session: psycopg.Connection, query: str) -> None:
    assert "NetworkShuffle" in plan_of_one_attempt(session, query)
    assert session.execute(query).fetchall() == on_one_node(session, query)


@pytest.mark.parametrize("query", WINDOWS_ON_THE_GATEWAY)
def test_a_window_keeps_its_meaning(session: psycopg.Connection, query: str) -> None:
    assert session.execute(query).fetchall() == on_one_node(session, query)


def test_rows_of_different_shards_are_told_apart(session: psycopg.Connection) -> None:
    """The first rows of all shards have the same row ids, and each query node has several shards."""
    with session.transaction(force_rollback=True):
        session.execute("UPDATE returns SET sale = sale / 100")
        query = "SELECT count(*), count(DISTINCT id), sum(id) FROM returns JOIN sales ON id = sale"
        explained = plan(session, query)
        assert "query node" in explained and "join keys=id" in explained, explained
        assert session.execute(query).fetchall() == [(2990, 299, 10 * sum(range(300)))]


def test_small_and_unportable_queries_stay_on_the_gateway(session: psycopg.Connection) -> None:
    assert [query for query in ON_THE_GATEWAY if "Spread" in plan(session, query)] == []
    session.execute("RESET quiver.spread_scans")
    assert "Spread" not in plan(session, GROUPED)


def test_kept_plans_are_spread_with_the_values_of_each_run(session: psycopg.Connection) -> None:
    query = "SELECT count(*), max(price + %s) FROM sales WHERE shop = ANY (%s) AND at > %s::timestamptz"
    for run in range(8):
        values = [run, [run, 20, None], f"2024-0{run + 1}-01"]
        assert session.execute(query, values, prepare=True).fetchall() == on_one_node(session, query, values)


@pytest.mark.slow
def test_a_transaction_sees_its_own_changes(session: psycopg.Connection) -> None:
    with session.transaction(force_rollback=True):
        session.execute("DELETE FROM sales WHERE id % 3 = 0")
        session.execute("UPDATE sales SET price = 1, shop = 2 WHERE id % 100 = 1")
        session.execute("ALTER TABLE sales ADD COLUMN added int DEFAULT 7")
        for query in [GROUPED, JOINED, SORTED, BY_KEY, SHUFFLED[2], "SELECT sum(added) FROM sales"]:
            assert asked(session, query)
            assert session.execute(query).fetchall() == on_one_node(session, query)


def test_an_error_on_a_query_node_reaches_the_client(session: psycopg.Connection) -> None:
    with pytest.raises(psycopg.errors.DivisionByZero):
        session.execute("SELECT sum(1 / (id - 30000)) FROM sales")


def test_a_memory_quota_holds_on_query_nodes(cluster: nodes.Cluster, session: psycopg.Connection) -> None:
    session.execute("CREATE ROLE frugal LOGIN; ALTER ROLE frugal SET quiver.role_memory_limit = '4MB'")
    session.execute("GRANT pg_read_all_data TO frugal")
    with psycopg.connect(cluster.conninfo(), user="frugal", autocommit=True) as tenant:
        tenant.execute("SET quiver.spread_scans = on")
        assert asked(tenant, GROUPED)
        with pytest.raises(psycopg.errors.OutOfMemory, match="frugal"):
            tenant.execute("SELECT max(length(repeat(note, 3000000))) FROM sales WHERE id % 6000 = 0")


def test_a_build_side_that_is_too_large_to_broadcast_is_shuffled(
    cluster: nodes.Cluster, session: psycopg.Connection
) -> None:
    query = "SELECT count(*) FROM sales JOIN shops h ON note = repeat(name, h.id * 1200) || '3'"
    session.execute("CREATE ROLE modest LOGIN; ALTER ROLE modest SET quiver.role_memory_limit = '48MB'")
    session.execute("GRANT pg_read_all_data TO modest")
    with psycopg.connect(cluster.conninfo(), user="modest", autocommit=True) as tenant:
        tenant.execute("SET quiver.spread_scans = on")
        explained = plan(tenant, query)
        assert "NetworkBroadcast" in explained and "asked_again" in explained and "query node" in explained, explained
        assert tenant.execute(query).fetchall() == on_one_node(session, query)


def test_a_policy_holds_on_both_sides_of_a_shuffle(session: psycopg.Connection) -> None:
    with session.transaction(force_rollback=True):
        session.execute("CREATE ROLE clerk; GRANT SELECT ON sales TO clerk")
        session.execute("ALTER TABLE sales ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON sales USING (shop < 9)")
        everything = session.execute(SHUFFLED[2]).fetchall()
        session.execute("SET LOCAL ROLE clerk")
        assert "NetworkShuffle" in plan(session, SHUFFLED[2])
        assert session.execute(SHUFFLED[2]).fetchall() == on_one_node(session, SHUFFLED[2]) != everything


def test_a_cancelled_statement_gives_up_its_nodes(session: psycopg.Connection) -> None:
    """More statements are cancelled than a node runs at once."""
    endless = "SELECT count(*) FROM sales a JOIN sales b ON a.mood = b.mood AND a.note || b.note <> ''"
    session.execute("SET statement_timeout = '250ms'")
    for _ in range(9):
        with pytest.raises(psycopg.errors.QueryCanceled):
            session.execute(endless)
    session.execute("RESET statement_timeout")
    plan_of_one_attempt(session, GROUPED)


def test_an_empty_build_side_spares_the_scan(session: psycopg.Connection) -> None:
    query = "SELECT count(*) FROM sales s JOIN shops h ON h.id = shop WHERE name = 'none' AND 1 / (s.id - 5) > 0"
    assert session.execute(query).fetchall() == on_one_node(session, query) == [(0,)]


def test_the_gateway_reads_each_row_once_when_no_node_answers(
    cluster: nodes.Cluster, session: psycopg.Connection
) -> None:
    with session.transaction(force_rollback=True):
        session.execute("UPDATE sales SET price = 1 WHERE id % 1000 = 0")
        expected = on_one_node(session, BY_KEY)
        try:
            for number in [11, 12, 13]:
                cluster.signal(number, signal.SIGSTOP)
            assert session.execute(BY_KEY).fetchall() == expected
        finally:
            for number in [11, 12, 13]:
                cluster.signal(number, signal.SIGCONT)


@pytest.mark.slow
@prerequisites.S3
def test_the_gateway_scans_what_a_cold_node_cannot_fetch(
    tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with servers.s3(os.environ["QUIVER_S3_SERVER"], tmp_path) as (store, environment):
        for name, value in environment.items():
            monkeypatch.setenv(name, value)
        with shared(tmp_path, 1, "s3://bucket/prefix") as cluster, cluster.connect() as connection:
            connection.execute(TABLES)
            connection.execute("VACUUM")
            expected = {query: on_one_node(connection, query) for query in [GROUPED, JOINED, SORTED]}
            cluster.add_stateless("query", 11, 12)
            connection.execute("SET statement_timeout = '25s'")
            store.send_signal(signal.SIGSTOP)
            for query, rows in expected.items():
                assert connection.execute(query).fetchall() == rows
            assert "segments_asked_again" in plan(connection, GROUPED)
            store.send_signal(signal.SIGCONT)
            cluster.wait_for("the query nodes answer", lambda: len(asked(connection, GROUPED)) == 2)


def test_random_queries_give_the_same_rows(session: psycopg.Connection) -> None:
    session.execute("CREATE SCHEMA random; SET search_path = random, public")
    for statement in [*SETUP, "VACUUM"]:
        session.execute(statement)
    spread, count = 0, runs.sized(25, 150)
    for query in queries(runs.SEED, count):
        try:
            expected = on_one_node(session, query.text)
        except psycopg.Error:
            continue
        found = session.execute(query.text).fetchall()
        assert collections.Counter(map(repr, found)) == collections.Counter(map(repr, expected)), query.text
        spread += any("Spread" in line for (line,) in session.execute(f"EXPLAIN {query.text}"))
    assert spread > count * 2 / 15


@pytest.mark.slow
def test_a_join_that_exceeds_the_memory_of_its_nodes_spills(tmp_path: pathlib.Path) -> None:
    query = "SELECT count(*), count(a.id), min(a.pad || b.pad) FROM wide a FULL JOIN wide b ON a.id = b.id + 100"
    with shared(tmp_path, 1) as cluster, cluster.connect() as connection:
        connection.execute("CREATE TABLE wide (id int, pad text) WITH (shards = 4)")
        connection.execute("INSERT INTO wide SELECT g, repeat(g::text, 50) FROM generate_series(1, 3000) g")
        connection.execute("VACUUM")
        cluster.add_stateless("query", 11, 12, options=["--spill-limit", "256kB"])
        expected = on_one_node(connection, query)
        assert "NetworkShuffle" in plan_of_one_attempt(connection, query)
        assert connection.execute(query).fetchall() == expected
        for node in cluster.stateless.values():
            with urllib.request.urlopen(f"http://{node.host}:{node.http}/metrics") as metrics:
                assert re.search(r"^quiver_temp_files_total [1-9]", metrics.read().decode(), re.MULTILINE)


@pytest.mark.slow
def test_a_node_that_dies_after_rows_were_returned_fails_the_statement(
    cluster: nodes.Cluster, session: psycopg.Connection
) -> None:
    session.execute("CREATE ROLE reader LOGIN; ALTER ROLE reader SET quiver.role_memory_limit = '8MB'")
    session.execute("GRANT pg_read_all_data TO reader")
    with psycopg.connect(cluster.conninfo(), user="reader") as tenant:
        tenant.execute("SET quiver.spread_scans = on")
        tenant.execute("DECLARE rows CURSOR FOR SELECT id, repeat(note, 20) AS long FROM sales ORDER BY long, id")
        assert len(tenant.execute("FETCH 10 FROM rows").fetchall()) == 10
        cluster.kill(11)
        try:
            with pytest.raises(psycopg.errors.SerializationFailure, match="a query node failed"):
                tenant.execute("FETCH ALL FROM rows")
        finally:
            cluster.add_stateless("query", 11)


def test_each_row_counts_once_while_nodes_are_frozen_killed_and_added(
    cluster: nodes.Cluster, session: psycopg.Connection
) -> None:
    expected = [on_one_node(session, query) for query in [GROUPED, JOINED, SORTED]]
    cluster.signal(11, signal.SIGSTOP)
    explained = plan(session, GROUPED)
    cluster.signal(11, signal.SIGCONT)
    assert re.search("segments_asked_again=[1-9]", explained), explained
    is_over, rounds = threading.Event(), []

    def ask() -> None:
        while not is_over.is_set():
            rounds.append(False)
            rounds[-1] = [session.execute(query).fetchall() for query in [GROUPED, JOINED, SORTED]] == expected

    asking = threading.Thread(target=ask)
    asking.start()
    try:
        for number in [11, 12, 13]:
            done = len(rounds)
            cluster.wait_for("another round", lambda done=done: len(rounds) > done or not asking.is_alive())
            cluster.kill(number)
        cluster.add_stateless("query", 11, 12, 13)
    finally:
        is_over.set()
        asking.join()
    assert rounds and all(rounds)
