"""Foreign key actions, triggers and queries over more long rows than a statement keeps in memory give PostgreSQL's results."""

import concurrent.futures
import os
import pathlib

import psycopg
import pytest
from harness import runs, servers, waiting

# The pages take 24 MB, or more than the memory limit in a long run.
PAGES = runs.sized(1_500, 6_000)
SETUP = [
    "CREATE SCHEMA cascades",
    "CREATE TABLE site (id int PRIMARY KEY)",
    "CREATE TABLE page (id int PRIMARY KEY, site int DEFAULT 0, body text)",
    "CREATE TABLE link (page int REFERENCES page ON DELETE CASCADE ON UPDATE CASCADE)",
    "CREATE TABLE audit (n serial, entry text)",
    """CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        IF coalesce(NEW.id, OLD.id) % 7 = 0 THEN
            INSERT INTO audit (entry) VALUES (concat_ws(' ', TG_NAME, TG_OP, OLD.id, NEW.id, md5(OLD.body), md5(NEW.body)));
        END IF;
        RETURN NULL; END $$""",
    "INSERT INTO site SELECT generate_series(0, 9)",
    f"INSERT INTO page SELECT n, n % 10, repeat(md5(n::text), 500) FROM generate_series(0, {PAGES - 1}) n",
    "INSERT INTO link SELECT id FROM page",
    "VACUUM ANALYZE page",
]
REFER = "ALTER TABLE page ADD CONSTRAINT of_site FOREIGN KEY (site) REFERENCES site "
EACH_ROW = "FOR EACH ROW EXECUTE FUNCTION audit()"
DELETE = "DELETE FROM site WHERE id > 1"
CONTENTS = [
    "SELECT id, site, length(body), left(body, 8) FROM page ORDER BY id",
    "SELECT page FROM link ORDER BY page",
    "SELECT entry FROM audit ORDER BY md5(entry)",
]


def connect(server):
    return psycopg.connect(server.url(), autocommit=True, options="-c search_path=cascades")


@pytest.fixture(scope="module")
def both(reference_server):
    """A Quiver with little memory and the reference, which have the same tables."""
    if "QUIVER_BIN" not in os.environ:
        pytest.skip("it needs a server of its own")
    with servers.quiver(os.environ["QUIVER_BIN"], options=["--memory-limit", "64MB"]) as small:
        for server in (small, reference_server):
            with connect(server) as connection:
                for statement in SETUP:
                    connection.execute(statement)
        yield small, reference_server
    with connect(reference_server) as connection:
        connection.execute("DROP SCHEMA cascades CASCADE")


def results(server, statements, queries):
    with connect(server) as connection, connection.transaction(force_rollback=True):
        for statement in statements:
            connection.execute(statement)
        return [connection.execute(query).fetchall() for query in queries]


def temporary_bytes(server):
    query = "SELECT value FROM quiver.metrics WHERE name = 'quiver_temp_written_bytes_total'"
    return results(server, [], [query])[0][0][0]


@pytest.mark.slow
@pytest.mark.parametrize(
    "statements",
    [
        [REFER + "ON DELETE SET NULL", DELETE],
        [REFER + "ON UPDATE CASCADE", "UPDATE site SET id = id + 100"],
        [REFER + "ON DELETE CASCADE", f"CREATE TRIGGER t AFTER DELETE ON page {EACH_ROW}", DELETE],
        pytest.param([REFER + "ON DELETE SET DEFAULT", DELETE], marks=pytest.mark.long),
        pytest.param(["UPDATE page SET id = -1 - id"], marks=pytest.mark.long),
    ],
    ids=["set null", "update", "delete with a trigger", "set default", "keys of wide rows"],
)
def test_actions_run_in_pieces(both, statements):
    small, reference = both
    before = temporary_bytes(small)
    assert results(small, statements, CONTENTS) == results(reference, statements, CONTENTS)
    assert temporary_bytes(small) > before


@pytest.mark.slow
def test_the_triggers_of_an_upsert_fire_in_the_order_of_its_rows(both):
    statements = [
        f"CREATE TRIGGER at_once AFTER INSERT OR UPDATE ON page {EACH_ROW}",
        f"CREATE CONSTRAINT TRIGGER later AFTER UPDATE ON page INITIALLY DEFERRED {EACH_ROW}",
        f"""INSERT INTO page SELECT CASE WHEN n % 5 < 2 THEN -n ELSE n END, 1, repeat(md5((-n)::text), 250)
        FROM generate_series(1, {PAGES // 2}) n ON CONFLICT (id) DO UPDATE SET body = excluded.body""",
        "SET CONSTRAINTS ALL IMMEDIATE",
    ]
    before = temporary_bytes(both[0])
    own, expected = (results(server, statements, ["SELECT entry FROM audit ORDER BY n"]) for server in both)
    assert own == expected and len(own[0]) > PAGES // 14
    assert temporary_bytes(both[0]) > before


def test_an_action_waits_for_a_writer_and_keeps_its_change(both):
    with connect(both[0]) as acting, connect(both[0]) as writer, concurrent.futures.ThreadPoolExecutor(1) as pool:
        acting.execute("CREATE TABLE home (id int PRIMARY KEY); INSERT INTO home TABLE site")
        acting.execute("CREATE TABLE copy (id int, site int REFERENCES home ON DELETE SET NULL, body text)")
        acting.execute("INSERT INTO copy SELECT * FROM page WHERE id < 600")
        writer.execute("BEGIN; UPDATE copy SET body = 'new' WHERE id = 595; UPDATE copy SET site = 0 WHERE id = 596")
        blockers = f"SELECT pg_blocking_pids({acting.info.backend_pid})"
        deleting = pool.submit(acting.execute, "DELETE FROM home WHERE id > 0")
        waiting.until("the action waits", lambda: writer.execute(blockers).fetchone()[0])
        writer.execute("COMMIT")
        deleting.result()
        assert acting.execute("SELECT count(*), count(site) FROM copy").fetchone() == (600, 61)
        assert acting.execute("SELECT site, body FROM copy WHERE id = 595").fetchall() == [(None, "new")]


@pytest.mark.slow
def test_each_call_of_a_trigger_scans_its_own_transition_tables(both):
    statements = [
        """CREATE FUNCTION compare() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            INSERT INTO audit (entry) SELECT concat_ws(' ', count(*), sum(n.site - o.site), max(left(n.body, 9)))
            FROM earlier o JOIN later n ON n.id = o.id AND n.body >= o.body;
            EXECUTE 'INSERT INTO audit (entry) SELECT (SELECT sum(site) FROM later) - (SELECT sum(site) FROM earlier)';
            EXECUTE 'INSERT INTO audit (entry) SELECT count(*) FROM later WHERE id > $1' USING 0;
            RETURN NULL; END $$""",
        "CREATE TRIGGER t AFTER UPDATE ON page REFERENCING OLD TABLE earlier NEW TABLE later EXECUTE FUNCTION compare()",
        *(f"UPDATE page SET site = site + 1 WHERE id < {end}" for end in (2, PAGES, 50, 60, 3, 0)),
    ]
    own, expected = (results(server, statements, ["SELECT entry FROM audit ORDER BY n"]) for server in both)
    assert own == expected and len(own[0]) == 18


@pytest.mark.slow
def test_long_values_are_generated_in_small_batches(both):
    # One full batch of these values would exceed the memory limit.
    query = "SELECT n, repeat(md5(n::text), 300) FROM generate_series(1, 8000) n"
    queries = [query, query, query, query + " ORDER BY -n"]
    assert results(both[0], [], queries) == results(both[1], [], queries)


def test_a_cached_plan_follows_the_length_in_its_parameter(both):
    query = "SELECT repeat(md5(n::text), %s) FROM generate_series(1, 300) n"
    with connect(both[0]) as connection:
        for count in (1, 1, 1, 8000):
            lengths = [len(text) for (text,) in connection.execute(query, [count], prepare=True)]
            assert lengths == [32 * count] * 300


def test_a_cross_join_keeps_its_smaller_side(both):
    wide = "SELECT id, body || body || body AS body FROM page OFFSET 0"
    query = f"SELECT id, n, substr(body, n, 9) FROM ({wide}) s, generate_series(1, 3) n ORDER BY id, n"
    assert results(both[0], [], [query]) == results(both[1], [], [query])


def test_a_window_over_few_but_long_rows_spills(both):
    query = "SELECT id, md5(body || total) FROM (SELECT id, body, count(*) OVER () total FROM page) s ORDER BY id"
    before = temporary_bytes(both[0])
    assert results(both[0], [], [query]) == results(both[1], [], [query])
    assert temporary_bytes(both[0]) > before


def test_a_filter_on_long_values_skips_deleted_rows_in_each_step(both):
    query = "SELECT id FROM page WHERE body > '8' AND 1 / (id % 3) >= 0 ORDER BY id"
    delete = "DELETE FROM page WHERE id % 3 = 0 OR id BETWEEN 200 AND 700"
    assert results(both[0], [delete], [query]) == results(both[1], [delete], [query])


@pytest.mark.long
def test_filters_hold_few_long_values_at_once():
    counted = {
        "SELECT id, 'x' body FROM t WHERE body <> ''": 1500,
        "SELECT * FROM (SELECT body, row_number() OVER () n FROM t) s WHERE n % 9 > 0": 1334,
        "WITH RECURSIVE r AS (SELECT body, 0 n FROM t UNION ALL SELECT body, n + 1 FROM r WHERE n < 1) TABLE r": 3000,
    }
    with (
        servers.quiver(os.environ["QUIVER_BIN"], options=["--memory-limit", "64MB"]) as server,
        psycopg.connect(server.url(), autocommit=True) as connection,
        concurrent.futures.ThreadPoolExecutor(1) as pool,
    ):
        connection.execute(
            "CREATE TABLE t AS SELECT id, repeat(md5(id::text), 3200) body FROM generate_series(1, 1500) id"
        )
        connection.execute("VACUUM t")
        status = pathlib.Path(f"/proc/{server.pid}/status")
        for query, rows in counted.items():
            running, peak_kb = pool.submit(connection.execute, f"SELECT count(ascii(body)) FROM ({query}) q"), 0
            while not concurrent.futures.wait([running], timeout=0.01).done:
                peak_kb = max(peak_kb, int(status.read_text().partition("RssAnon:")[2].split()[0]))
            assert running.result().fetchone() == (rows,)
            # All values and one copy of them take 300 MB.
            assert peak_kb < 240 << 10, query


@pytest.mark.slow
def test_a_join_that_compares_vectors_spills_them(both):
    statements = [
        "CREATE EXTENSION IF NOT EXISTS vector SCHEMA public",
        "SET LOCAL search_path = cascades, public",
        "CREATE TABLE embedded (topic int, v vector(2048))",
        "INSERT INTO embedded SELECT n / 4, array_fill(n % 7, ARRAY[2048]) FROM generate_series(1, 5000) n",
    ]
    query = "SELECT count(*), sum(a.v <+> b.v) FROM embedded a JOIN embedded b USING (topic)"
    found, expected = (results(server, statements, [query]) for server in both)
    assert found == expected
