"""Statements over tables that are larger than the memory limit give PostgreSQL's answers, and leave no temporary files."""

import concurrent.futures
import hashlib
import os
import pathlib
import re

import psycopg
import pytest
from harness import runs, servers, waiting

LIMIT_MB = runs.sized(64, 256)
EVENTS, CHUNKS = LIMIT_MB * 2_500, LIMIT_MB * 150
SETUP = [
    "CREATE EXTENSION IF NOT EXISTS vector",
    "DROP TABLE IF EXISTS event, chunk",
    "CREATE TABLE event (id bigint PRIMARY KEY, owner bigint, body text)",
    "CREATE TABLE chunk (id int PRIMARY KEY, tenant int, embedding vector(768))",
    *(
        f"""INSERT INTO event SELECT n, nullif(n::bigint * 7919 % {EVENTS // 2}, 7), repeat(md5(n::text), 8)
        FROM generate_series({first}, {first + 3_999}) n"""
        for first in range(0, EVENTS, 4_000)
    ),
    *(
        f"""INSERT INTO chunk SELECT n, 0, '{[(first + at) % 97 for at in range(768)]}'
        FROM generate_series({first}, {first + 299}) n"""
        for first in range(0, CHUNKS, 300)
    ),
    "VACUUM ANALYZE event, chunk",
]
EVENT_SUMS = "SELECT count(*), sum(id), sum(owner), sum(length(body)) FROM event"
CHUNK_SUMS = "SELECT count(*), sum(tenant), sum(vector_norm(embedding)::int) FROM chunk"

# The last statement of each entry gives the rows that are compared, in their order.
STATEMENTS = {
    "sort": ["SELECT id, body FROM event ORDER BY body"],
    "sort of vectors": ["SELECT embedding, id FROM chunk ORDER BY md5(id::text)"],
    "deep page": [f"SELECT * FROM event ORDER BY body OFFSET {EVENTS * 9 // 10} LIMIT 10"],
    "groups": ["SELECT count(DISTINCT body) FROM event"],
    "distinct on": ["SELECT max(body) FROM (SELECT DISTINCT ON (owner) * FROM event ORDER BY owner, id DESC) s"],
    "window": [
        "SELECT max(body) FROM (SELECT body, row_number() OVER (PARTITION BY owner ORDER BY id) n FROM event) s WHERE n = 2"
    ],
    "window over all rows": [
        """SELECT max(body), min(n), max(total) FROM (SELECT body, count(*) OVER () n,
        count(*) FILTER (WHERE owner % 2 = 0) OVER () total FROM event) s"""
    ],
    "ranks by a long key": [
        """SELECT tile, count(*), min(body), max(share) FROM (SELECT body, ntile(4) OVER w tile, cume_dist() OVER w share
        FROM (SELECT repeat(md5((id / 3)::text), 8) body FROM event) e WINDOW w AS (ORDER BY body DESC)) s
        GROUP BY 1 ORDER BY 1"""
    ],
    "windows of large and small partitions": [
        """SELECT sum(large), sum(small * id), max(body) FROM (SELECT id, body, max(id) OVER (PARTITION BY id % 3) large,
        count(*) OVER (PARTITION BY left(body, 4)) small FROM event) s"""
    ],
    "running total with many peers": [
        """SELECT max(body), sum(total), sum(total * id), max(last) FROM (SELECT id, body, sum(owner) OVER w total,
        last_value(id / 100000) OVER w last FROM event WINDOW w AS (ORDER BY id / 100000)) s"""
    ],
    "collected frames": [
        """SELECT sum(length(near)), max(near) FROM (
        SELECT string_agg(body, ' ') OVER (ORDER BY id ROWS BETWEEN 1 PRECEDING AND 1 FOLLOWING) near FROM event) s"""
    ],
    "collected frames with a filter": [
        """SELECT sum(length(near)), max(near) FROM (
        SELECT string_agg(body, ' ') FILTER (WHERE id % 5 > 0) OVER (ORDER BY id ROWS 2 PRECEDING) near FROM event) s"""
    ],
    "collected groups": [
        """SELECT id % 100, md5(string_agg(body, ',' ORDER BY id)), percentile_disc(0.5) WITHIN GROUP (ORDER BY body),
        count(*) FILTER (WHERE owner > 9) FROM event GROUP BY 1 ORDER BY 1"""
    ],
    "in under or": [
        # PostgreSQL takes quadratic time if the subquery does not fit in its hash table.
        "SET LOCAL work_mem = '256MB'",
        "SELECT count(*) FROM event WHERE id IN (SELECT owner + 1 FROM event) OR owner = 5",
    ],
    "in with long values": [
        "SET LOCAL work_mem = '1GB'",
        """SELECT body IN (SELECT body FROM event WHERE id % 5 > 0), owner NOT IN (SELECT owner * 2 FROM event), count(*)
        FROM event GROUP BY 1, 2 ORDER BY 1, 2""",
    ],
    "delete with in under a policy": [
        "SET LOCAL work_mem = '1GB'",
        "CREATE ROLE cleaner",
        "GRANT ALL ON event TO cleaner",
        "ALTER TABLE event ENABLE ROW LEVEL SECURITY",
        "CREATE POLICY later ON event USING (id > 5)",
        "SET LOCAL ROLE cleaner",
        "DELETE FROM event WHERE owner = 3 OR body NOT IN (SELECT body FROM event WHERE id > 10)",
        EVENT_SUMS,
    ],
    "all and any": [
        """SELECT id, body < ALL (SELECT body || 'x' FROM event), owner + 1e9 > ALL (SELECT owner FROM event),
        body <> ANY (SELECT body FROM event) FROM event WHERE id < 3 ORDER BY id"""
    ],
    "recursion with large steps": [
        """WITH RECURSIVE r AS (SELECT id, body, 0 step FROM event
            UNION ALL SELECT e.id, r.body, step + 1 FROM r JOIN event e ON e.id = r.id + 7 WHERE step < 1)
        SELECT step, count(*), sum(id), max(body) FROM r GROUP BY 1 ORDER BY 1"""
    ],
    "lateral join with large results": [
        f"""SELECT n, count(id), sum(id), max(body) FROM (VALUES (0), ({EVENTS - 5}), (0), (3)) v (n)
        LEFT JOIN LATERAL (SELECT * FROM event WHERE id < n ORDER BY body LIMIT n) s ON true GROUP BY 1 ORDER BY 1"""
    ],
    "results of a function": [
        """CREATE FUNCTION chunks(least_id int) RETURNS SETOF chunk LANGUAGE plpgsql AS
        'BEGIN RETURN QUERY SELECT * FROM chunk WHERE id >= least_id; RETURN QUERY SELECT * FROM chunk WHERE id < 9; END'""",
        CHUNK_SUMS.replace("chunk", "chunks(3)"),
    ],
    "unnest beside a long value": [
        f"""SELECT count(*), sum(ascii(substr(long, n % 32 + 1, 1))) FROM (SELECT repeat(body, 20) long,
        unnest(ARRAY(SELECT generate_series(1, {CHUNKS}))) n FROM event WHERE id < 3) s"""
    ],
    "totals of long values": [
        """SELECT count(*) FILTER (WHERE body = last), count(*) FILTER (WHERE body = first) FROM (SELECT body,
        max(body) OVER () last, min(body) OVER (PARTITION BY id % 2) first FROM event) s"""
    ],
    "several distinct counts": [
        """SELECT count(DISTINCT body), count(DISTINCT owner) FILTER (WHERE id > 9), count(*), avg(id), min(body)
        FROM event"""
    ],
    "distinct counts of groups": [
        """SELECT owner, count(DISTINCT left(body, 40)), count(owner), sum(id) FILTER (WHERE id > 9) FROM event
        GROUP BY owner ORDER BY owner"""
    ],
    "one distinct count": ["SELECT count(DISTINCT body), count(owner), min(body), bool_or(owner = 3) FROM event"],
    "distinct counts without rows": ["SELECT count(DISTINCT body), count(*), max(id) FROM event WHERE owner = -5"],
    "full join": [
        """SELECT count(*), count(a.id), count(b.id) FROM event a
        FULL JOIN event b ON b.owner = a.id AND a.body < b.body"""
    ],
    "join of series of unknown length": [
        f"""SELECT count(*), count(a), count(b) FROM generate_series(1, (SELECT {EVENTS * 12})) a
        FULL JOIN (SELECT b FROM (VALUES (9), ({EVENTS * 12})) v (n), generate_series(5, n + 2) b) s ON a = b"""
    ],
    "join of the items of a few arrays": [
        "CREATE TABLE list (first int, items int[])",
        f"""INSERT INTO list SELECT n, ARRAY(SELECT generate_series(n, n + 9999))
        FROM generate_series(0, {EVENTS * 12}, 10000) n""",
        """SELECT count(*), count(a), count(b) FROM (SELECT unnest(items) + 5 a FROM list) l
        FULL JOIN (SELECT b FROM list, unnest(items) b) r ON a = b""",
    ],
    "join with one frequent key": [
        """SELECT count(*), max(a.body || b.body) FROM event a
        JOIN event b ON CASE WHEN a.id % 2 = 0 THEN 0 ELSE a.id END = b.id + 0"""
    ],
    "not in": [
        """SELECT count(*), max(body) FROM event WHERE owner NOT IN (SELECT id * 9 FROM event WHERE id < 9000)
        UNION ALL SELECT count(*), max(body) FROM event WHERE id NOT IN (SELECT owner FROM event WHERE owner IS NULL)
        UNION ALL SELECT count(*), max(body) FROM event WHERE owner NOT IN (SELECT id FROM event WHERE id < 0) ORDER BY 1"""
    ],
    "row not in": [
        "SET LOCAL work_mem = '1GB'",
        """SELECT count(*), sum(id), max(body) FROM event
        WHERE (owner, body) NOT IN (SELECT owner, body FROM event WHERE id % 3 > 0)""",
    ],
    "join without keys": [
        "CREATE TABLE page AS SELECT n, repeat(md5(n::text), 1500) pad FROM generate_series(1, 1600) n",
        """SELECT count(*), count(b.n), sum(ascii(a.pad) * ascii(b.pad)) FROM page a
        LEFT JOIN page b ON b.n - a.n BETWEEN 7 AND 7.5""",
    ],
    "first rows of a join": [
        "CREATE TABLE wide AS SELECT 1 id, body || body pad FROM event WHERE id < 20000",
        "CREATE TABLE sorted AS SELECT CASE WHEN n <= 10 THEN 1 ELSE n END id, n FROM generate_series(1, 60000) n",
        "SELECT n, length(pad) FROM wide JOIN (SELECT * FROM sorted ORDER BY n) s USING (id) ORDER BY n LIMIT 5",
    ],
    "except": ["SELECT body FROM event EXCEPT SELECT body FROM event WHERE id > 10 ORDER BY 1"],
    "shared query": [
        "WITH w AS (SELECT body, random() r FROM event) SELECT (SELECT max(body) FROM w), (SELECT min(body) FROM w)"
    ],
    "update": ["UPDATE event SET owner = owner + 1", EVENT_SUMS],
    "update beside vectors": ["UPDATE chunk SET tenant = id RETURNING embedding", CHUNK_SUMS],
    "merge": [
        f"""MERGE INTO chunk USING generate_series(10, {CHUNKS + 10}) n ON id = n
        WHEN MATCHED AND id % 3 = 0 THEN DELETE WHEN MATCHED THEN UPDATE SET tenant = 2
        WHEN NOT MATCHED THEN INSERT VALUES (n, 5)""",
        CHUNK_SUMS,
    ],
    "delete": ["DELETE FROM event WHERE id > 10", EVENT_SUMS],
    "delete in with": ["WITH gone AS (DELETE FROM chunk RETURNING *) " + CHUNK_SUMS.replace("chunk", "gone")],
    "one batch of wide rows": [
        "CREATE TABLE page (id int PRIMARY KEY, hits int, body text, draft text)",
        f"""INSERT INTO page SELECT n, 0, body, body
        FROM (SELECT n, repeat(md5(n::text), {LIMIT_MB * 6}) body FROM generate_series(1, 3000) n) s""",
        "INSERT INTO page SELECT generate_series(-100, 3000) ON CONFLICT (id) DO UPDATE SET hits = page.hits + 1",
        "SELECT count(*), sum(hits), max(md5(body)) FROM page",
    ],
    "upsert": [
        f"""INSERT INTO chunk SELECT n, n FROM generate_series(10, {CHUNKS + 10}) n
        ON CONFLICT (id) DO UPDATE SET tenant = excluded.tenant""",
        CHUNK_SUMS,
    ],
    "insert": [f"INSERT INTO event SELECT id + {EVENTS}, owner, body FROM event", EVENT_SUMS],
    "temporary table": [
        "CREATE TEMP TABLE copied AS SELECT * FROM chunk",
        "UPDATE copied SET tenant = id WHERE id % 7 = 0",
        CHUNK_SUMS.replace("chunk", "copied"),
    ],
    "cursor of a function": [
        """DO $$ DECLARE c SCROLL CURSOR FOR SELECT * FROM chunk ORDER BY id; r record; s record; BEGIN OPEN c;
        FETCH LAST FROM c INTO r; FETCH ABSOLUTE 777 FROM c INTO s;
        PERFORM set_config('cursor.ids', r.id || ' ' || s.id || ' ' || s.embedding::text, true); END $$""",
        "SELECT current_setting('cursor.ids')",
    ],
    "loop": [
        """DO $$ DECLARE r record; total bigint := 0; BEGIN FOR r IN SELECT * FROM chunk LOOP total := total + r.id; END LOOP;
        PERFORM set_config('loop.total', total::text, true); END $$""",
        "SELECT current_setting('loop.total')",
    ],
}
# Only a long run has these. Each takes long, or another entry covers its operator.
VARIANTS = {
    "join without keys",
    "join of series of unknown length",
    "join of the items of a few arrays",
    "several distinct counts",
    "one batch of wide rows",
    "ranks by a long key",
    "sort of vectors",
    "in with long values",
    "delete with in under a policy",
    "totals of long values",
    "distinct counts of groups",
    "windows of large and small partitions",
    "join with one frequent key",
    "running total with many peers",
}
SORT = STATEMENTS["sort"][0]


def connect(server):
    return psycopg.connect(server.url(), autocommit=True)


@pytest.fixture(scope="module")
def small(reference_server):
    """A Quiver with little memory, which has the same tables as the reference."""
    if "QUIVER_BIN" not in os.environ:
        pytest.skip("it needs a server of its own")
    with servers.quiver(os.environ["QUIVER_BIN"], options=["--memory-limit", f"{LIMIT_MB}MB"]) as started:
        for server in (started, reference_server):
            with connect(server) as connection:
                for statement in SETUP:
                    connection.execute(statement)
        yield started


def digest(server, statements):
    with connect(server) as connection, connection.transaction(force_rollback=True):
        counts = [connection.execute(statement, binary=True).rowcount for statement in statements[:-1]]
        rows = connection.execute(statements[-1], binary=True).fetchall()
        return (counts, len(rows), repr(rows[:3])[:200], hashlib.sha256(repr(rows).encode()).hexdigest())


def metric(connection, name):
    return connection.execute("SELECT value FROM quiver.metrics WHERE name = %s", [name]).fetchone()[0]


@pytest.mark.slow(share=16)
@pytest.mark.parametrize("name", [pytest.param(it, marks=[pytest.mark.long] * (it in VARIANTS)) for it in STATEMENTS])
def test_statements_give_the_answers_of_postgresql(small, reference_server, name):
    assert digest(small, STATEMENTS[name]) == digest(reference_server, STATEMENTS[name])


@pytest.mark.slow
def test_rows_under_a_savepoint_and_for_triggers_outgrow_the_memory(small, reference_server):
    statements = f"""CREATE TABLE copy (LIKE chunk INCLUDING ALL); CREATE TABLE audit (n bigint);
        CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql
            AS 'BEGIN INSERT INTO audit SELECT NEW.id; RETURN NULL; END';
        CREATE TRIGGER audit AFTER INSERT ON copy FOR EACH ROW WHEN (NEW.id % 1000 = 7) EXECUTE FUNCTION audit();
        SAVEPOINT s; INSERT INTO copy TABLE chunk; DELETE FROM copy WHERE id % 5 = 0;
        SAVEPOINT t; UPDATE copy SET tenant = -1 WHERE id < {CHUNKS // 2}; ROLLBACK TO t;
        UPDATE copy SET tenant = 3 WHERE id % 9 = 0; INSERT INTO copy VALUES (5, 5), (6, 6) ON CONFLICT DO NOTHING"""
    found = []
    for server in (small, reference_server):
        with connect(server) as connection:
            connection.execute(f"BEGIN; {statements}; COMMIT")
            found.append(
                [
                    connection.execute(it).fetchall()
                    for it in (CHUNK_SUMS.replace("chunk", "copy"), "TABLE audit ORDER BY n")
                ]
            )
            connection.execute("DROP TABLE copy, audit; DROP FUNCTION audit")
    assert found[0] == found[1]


def test_in_with_many_values_of_unknown_size_is_a_join_in_a_select_list(small):
    with connect(small) as connection:
        query = "EXPLAIN SELECT id::text IN (SELECT repeat(owner::text, 200) FROM event) FROM event"
        plan = str(connection.execute(query).fetchall())
        assert "Mark" in plan and "array_agg" not in plan, plan


@pytest.mark.slow
def test_a_held_cursor_outgrows_the_memory(small, reference_server):
    moves = ["LAST", "BACKWARD 3", f"ABSOLUTE {EVENTS // 2}", "FORWARD 9000", "RELATIVE -20000", "NEXT", "FIRST"]
    found = []
    for server in (small, reference_server):
        with connect(server) as connection:
            connection.execute("DECLARE c SCROLL CURSOR WITH HOLD FOR SELECT id, body, body FROM event ORDER BY id")
            assert server is reference_server or metric(connection, "quiver_temp_bytes") > LIMIT_MB << 19
            found.append([connection.execute(f"FETCH {move} FROM c").fetchall() for move in moves])
    assert found[0] == found[1]


def test_a_cursor_that_goes_forward_needs_no_file(small):
    with connect(small) as connection, connection.transaction():
        before = metric(connection, "quiver_temp_written_bytes_total")
        connection.execute("DECLARE c CURSOR FOR SELECT body FROM event")
        assert sum(iter(lambda: connection.execute("MOVE 1000 IN c").rowcount, 0)) == EVENTS
        assert metric(connection, "quiver_temp_written_bytes_total") == before


@pytest.mark.slow
def test_a_new_unique_key_is_checked_in_several_passes(small):
    with connect(small) as connection, connection.transaction(force_rollback=True):
        rows = LIMIT_MB * 10_000
        connection.execute(
            f"CREATE TABLE keys AS SELECT n, n % {rows - 1} once, 7 same FROM generate_series(1, {rows}) n"
        )
        connection.execute("CREATE UNIQUE INDEX ON keys (n)")
        for column, value in [("once", 1), ("same", 7)]:
            with pytest.raises(psycopg.errors.UniqueViolation, match=rf"=\({value}\) is dup"), connection.transaction():
                connection.execute(f"CREATE UNIQUE INDEX ON keys ({column})")


@pytest.mark.slow
def test_an_index_over_long_keys_is_sorted_in_runs(small):
    with connect(small) as connection:
        connection.execute(
            "CREATE TABLE texts AS SELECT id, substr(body, id::int % 7) body FROM event WHERE id % 2 = 0"
        )
        connection.execute("VACUUM texts")
        page = "SELECT id FROM texts WHERE body >= '{}' ORDER BY body, id LIMIT 50"
        expected = [connection.execute(page.format(start)).fetchall() for start in ("", "7", "fff")]
        connection.execute("CREATE INDEX ON texts (body, id)")
        assert "texts_body_id_idx" in str(connection.execute("EXPLAIN " + page.format("7")).fetchall())
        assert [connection.execute(page.format(start)).fetchall() for start in ("", "7", "fff")] == expected
        connection.execute("DROP TABLE texts")


@pytest.mark.slow
def test_segments_get_the_file_of_a_new_key_if_it_would_fill_memory(small):
    with connect(small) as connection:
        connection.execute(f"CREATE TABLE keyed AS SELECT generate_series(1, {LIMIT_MB * 2_000}) n")
        connection.execute("VACUUM keyed")
        listing = "SELECT segment FROM quiver.segments WHERE table_name = 'keyed'"
        before = set(connection.execute(listing))
        connection.execute("CREATE UNIQUE INDEX ON keyed (n)")
        waiting.until("the segments are rewritten", lambda: before.isdisjoint(connection.execute(listing)))
        with pytest.raises(psycopg.errors.UniqueViolation):
            connection.execute("INSERT INTO keyed VALUES (77)")
        connection.execute("DROP TABLE keyed")


@pytest.mark.long
def test_a_join_stops_fetching_scattered_rows_that_exceed_the_cache(small):
    join = f"SELECT max(body) FROM generate_series(1, {EVENTS // 100}) n JOIN note ON id = n::bigint * 7919 % {EVENTS}"
    with connect(small) as connection:
        # Shorter texts have more rows in a block, so that fetching one row costs more.
        connection.execute("CREATE TABLE note (id bigint PRIMARY KEY, body text)")
        connection.execute("INSERT INTO note SELECT id, left(body, 200) FROM event")
        connection.execute("VACUUM ANALYZE note")
        # The first execution fills the cache.
        connection.execute(join)
        plan = str(connection.execute(f"EXPLAIN ANALYZE {join}").fetchall())
        connection.execute("DROP TABLE note")
        assert "IndexJoin" in plan and re.search(r"rows_without_index=[1-9]", plan), plan


@pytest.mark.slow
def test_partition_keys_and_expiry_keep_nothing_for_each_row(tmp_path: pathlib.Path):
    if "QUIVER_BIN" not in os.environ:
        pytest.skip("it needs a server of its own")
    with servers.quiver(os.environ["QUIVER_BIN"], str(tmp_path)) as own, connect(own) as connection:
        connection.execute("""CREATE TABLE t (id int PRIMARY KEY, tenant int, ends timestamptz)
            WITH (shards = 1, partition_key = tenant, ttl_expiration_expression = 'ends')""")
        # One row in a hundred expires in the next two seconds, in no order.
        connection.execute("""INSERT INTO t SELECT n, hashtext(n::text) % 200, CASE n % 100 WHEN 0
            THEN now() + n * 7919 % 2001 * interval '1ms' ELSE 'infinity' END FROM generate_series(0, 39999) n""")
        connection.execute("VACUUM t")
        connection.execute("DELETE FROM t WHERE id % 100 = 1 AND id < 10000")
        count = "SELECT count(*), count(*) FILTER (WHERE ends <= now()) FROM t"
        with connect(own) as old, old.transaction():
            old.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
            first = old.execute(count).fetchone()

            def all_have_expired():
                rows, expired = connection.execute(count).fetchone()
                assert expired == 0 and old.execute(count).fetchone() == first
                return rows == 39_500

            waiting.until("the rows have expired", all_have_expired)
        assert connection.execute("SELECT count(*) FROM t WHERE id % 100 = 1").fetchone() == (300,)
        connection.execute("CHECKPOINT")
    # The order of the rows would take 40 kB.
    assert max(file.stat().st_size for file in tmp_path.glob("data/checkpoints/*.checkpoint")) < 20_000


@pytest.mark.slow
def test_concurrent_sorts_share_the_memory(small):
    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        results = list(pool.map(lambda _: digest(small, [SORT]), range(3)))
    assert results[0][1] == EVENTS and results.count(results[0]) == 3


@pytest.mark.slow
def test_temporary_files_are_limited_counted_and_removed(small):
    with connect(small) as connection:
        before = metric(connection, "quiver_temp_written_bytes_total")
        assert "spilled_bytes" in str(connection.execute(f"EXPLAIN ANALYZE {SORT}").fetchall())
        assert metric(connection, "quiver_temp_written_bytes_total") > before + (LIMIT_MB << 19)
        window = "EXPLAIN ANALYZE SELECT body, count(*) OVER () FROM event"
        assert "spilled_bytes" in str(connection.execute(window).fetchall())
        connection.execute("SET temp_file_limit = '1MB'")
        for statement in [SORT, *STATEMENTS["full join"]]:
            with pytest.raises(psycopg.errors.ConfigurationLimitExceeded, match=r"temp_file_limit \(1024kB\)"):
                connection.execute(statement)
        waiting.until("the files are gone", lambda: metric(connection, "quiver_temp_bytes") == 0)


@pytest.mark.slow
def test_a_large_update_holds_and_passes_on_the_lock_of_every_row(small):
    with connect(small) as large, connect(small) as other, concurrent.futures.ThreadPoolExecutor(1) as pool:
        large.execute("BEGIN; UPDATE event SET owner = -1 WHERE id < 30000; SAVEPOINT s")
        large.execute("SELECT count(*) FROM (SELECT FROM event WHERE id < 60000 FOR UPDATE) s")
        free = "SELECT min(id) FROM (SELECT id FROM event WHERE id % 1000 = 0 FOR UPDATE SKIP LOCKED) s"
        assert other.execute(free).fetchone() == (60000,)
        large.execute("ROLLBACK TO s")
        assert other.execute(free).fetchone() == (30000,)
        waiter = pool.submit(other.execute, "UPDATE event SET owner = owner - 1 WHERE id = 77 RETURNING owner")
        blockers = f"SELECT pg_blocking_pids({other.info.backend_pid})"
        waiting.until("the second update waits", lambda: large.execute(blockers).fetchone()[0])
        large.execute("COMMIT")
        assert waiter.result().fetchone() == (-2,)


@pytest.mark.long
def test_an_index_is_built_over_a_segment_that_a_larger_server_has_written(tmp_path: pathlib.Path):
    if "QUIVER_BIN" not in os.environ:
        pytest.skip("it needs a server of its own")
    with servers.quiver(os.environ["QUIVER_BIN"], str(tmp_path)) as large, connect(large) as connection:
        connection.execute(
            "CREATE EXTENSION IF NOT EXISTS vector; CREATE TABLE t (id int, v vector(2)) WITH (shards = 1)"
        )
        connection.execute("INSERT INTO t SELECT n, ARRAY[n % 250, n / 250] FROM generate_series(1, 90000) n")
        connection.execute("VACUUM t")
    options = ["--memory-limit", "64MB"]
    with servers.quiver(os.environ["QUIVER_BIN"], str(tmp_path), options=options) as own, connect(own) as connection:
        connection.execute("CREATE INDEX ON t USING hnsw (v vector_l2_ops) WITH (ef_construction = 32)")
        assert connection.execute("SELECT count(*), sum(live_rows) FROM quiver.segments").fetchone() == (2, 90000)
        assert connection.execute("SELECT id FROM t ORDER BY v <-> '[7,100]' LIMIT 1").fetchone() == (25007,)
