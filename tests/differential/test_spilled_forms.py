"""The forms that a statement takes over large inputs give PostgreSQL's answers at their edges: NULLs, empty inputs and duplicates.

The server spills after one kilobyte, so small tables get those forms. Each statement runs often enough to get a cached plan.
"""

import concurrent.futures
import os

import psycopg
import pytest
from harness import runs, servers, waiting

SETUP = """
CREATE TABLE t AS SELECT n id, nullif(n % 7, 3) i, nullif(md5((n % 11)::text), md5('4')) s,
    (ARRAY['NaN', '-0', '0', '1.5', '-Infinity', NULL]::float8[])[n % 6 + 1] f,
    (ARRAY['1.0', '1.00', '-3', 'NaN', NULL]::numeric[])[n % 5 + 1] d,
    (ARRAY['1 mon', '30 days', '40 days', '25 hours']::interval[])[n % 4 + 1] v, date '2020-01-01' + n % 9 AS day,
    ARRAY(SELECT generate_series(1, n % 4)) a
FROM generate_series(1, 120) n;
CREATE FUNCTION up_to(last int) RETURNS SETOF t LANGUAGE plpgsql STRICT AS $$ DECLARE r t; BEGIN
    RETURN QUERY SELECT * FROM t WHERE id <= last ORDER BY id;
    FOR r IN SELECT * FROM t WHERE id <= last % 3 ORDER BY id LOOP RETURN NEXT r; END LOOP;
END $$;
CREATE FUNCTION twice(x anyelement) RETURNS SETOF anyelement LANGUAGE plpgsql AS 'BEGIN RETURN NEXT x; RETURN NEXT x; END';
CREATE FUNCTION same(x anyelement) RETURNS anyelement LANGUAGE plpgsql AS 'BEGIN PERFORM 1; RETURN x; END';
CREATE FUNCTION nothing(x int) RETURNS void LANGUAGE plpgsql AS 'BEGIN PERFORM x; END';
"""
STATEMENTS = [
    "SELECT count(*) FROM t WHERE i IN (SELECT i + 4 FROM t) OR id NOT IN (SELECT id * 2 FROM t)",
    "SELECT id, t.i IN (SELECT t.id FROM t), t.id IN (SELECT t.id FROM t WHERE i = 1) FROM t ORDER BY 1",
    "SELECT 5 IN (SELECT i FROM t), 9 IN (SELECT i FROM t), 0 IN (SELECT id FROM t), NULL NOT IN (SELECT id FROM t)",
    "SELECT id IN (SELECT i FROM t), count(*) FILTER (WHERE i IN (SELECT id FROM t)) FROM t GROUP BY 1 ORDER BY 1",
    "SELECT id FROM t WHERE (id = 1 OR i IN (SELECT id FROM t)) AND 6 / i > 1 ORDER BY 1",
    "SELECT id FROM t WHERE i = (SELECT max(i) FROM t) AND id < 50 AND 6 / i = 1 ORDER BY 1",
    "SELECT id, ARRAY[s] @> ARRAY[md5(i::text)], ARRAY[left(s, 32)] && ARRAY[s] FROM t ORDER BY id",
    "SELECT CASE WHEN id < 3 THEN id * 1000000000 IN (SELECT id FROM t) END FROM t ORDER BY id",
    "SELECT id, i IN (SELECT id * 2 FROM t) FROM (SELECT * FROM t ORDER BY s, id) sorted",
    "SELECT id FROM t ORDER BY i IN (SELECT id * 2 FROM t), id",
    "SELECT id, a IN (SELECT a FROM t WHERE id < 3), (i, s) IN (SELECT i, s FROM t WHERE id < 3) FROM t ORDER BY 1",
    "SELECT i, count(DISTINCT id / 9), count(DISTINCT day), count(DISTINCT v), sum(id) FROM t GROUP BY 1 ORDER BY 1",
    "SELECT count(DISTINCT i), count(DISTINCT f), count(DISTINCT d), count(*) FROM t",
    """SELECT id, count(i) OVER w, max(s) OVER w, max(f) OVER (), sum(d) OVER w, cardinality(array_agg(s) OVER w),
    sum(id) FILTER (WHERE f > 0) OVER w FROM t WINDOW w AS (PARTITION BY i) ORDER BY id""",
    "SELECT count(*) OVER () FROM t WHERE id < 0",
    """SELECT a.id, tags, b.id FROM (SELECT id, ARRAY[s]::varchar[] tags FROM t) a
    LEFT JOIN (SELECT id FROM t WHERE id < 50) b ON b.id > a.id + 45 ORDER BY 1, 3""",
    """WITH RECURSIVE r AS (SELECT id, s FROM t UNION ALL SELECT t.id, r.s FROM r JOIN t ON t.id = r.id * 2)
    SELECT * FROM r ORDER BY 1, 2""",
    "WITH RECURSIVE r AS (SELECT id, s FROM t UNION SELECT id / 2, s FROM r) SELECT count(*), sum(id) FROM r",
    "WITH RECURSIVE r AS (SELECT s FROM t UNION ALL SELECT s FROM r) SELECT count(*) FROM (TABLE r LIMIT 999) l",
    """SELECT o.id, l.* FROM t o LEFT JOIN LATERAL (SELECT id, s FROM t WHERE id <= o.i * 9 ORDER BY s, id LIMIT o.id) l
    ON true WHERE o.id < 20 ORDER BY 1, 2""",
    "SELECT id, EXISTS (SELECT FROM t WHERE id < o.i OFFSET o.id % 3) FROM t o WHERE id < 20 ORDER BY 1",
    "SELECT (SELECT s FROM t WHERE id <= o.id OFFSET o.i * 0) FROM t o",
    "SELECT id, u.* FROM t LEFT JOIN unnest(a, ARRAY[s]) WITH ORDINALITY u ON true ORDER BY 1, 4",
    "SELECT sum(x * n) FROM unnest(ARRAY(SELECT generate_series(1, 20000))) WITH ORDINALITY u (x, n)",
    "SELECT * FROM up_to(110) WITH ORDINALITY",
    "SELECT o.id, r.* FROM t o LEFT JOIN up_to(o.i) r ON true WHERE o.id < 20 ORDER BY 1, 2",
    "SELECT id, twice(s), twice(a), twice(i > 2) FROM t WHERE id < 30 ORDER BY 1",
    "SELECT same(t), same(to_jsonb(a)), same(s::uuid), same(i > 2), same(d), same(v), nothing(i) FROM t ORDER BY id",
]


@pytest.fixture(scope="module")
def both(reference_server):
    if "QUIVER_BIN" not in os.environ:
        pytest.skip("it needs a server of its own")
    with (
        servers.spilling(os.environ["QUIVER_BIN"]) as server,
        psycopg.connect(server.url(), autocommit=True) as ours,
        psycopg.connect(reference_server.url(), autocommit=True) as theirs,
    ):
        for connection in (ours, theirs):
            connection.execute(SETUP)
        yield ours, theirs


def answer(connection, statement):
    try:
        return [repr(row) for row in connection.execute(statement)]
    except psycopg.errors.CardinalityViolation as error:
        return error.sqlstate


def compare(both, statement):
    ours, theirs = both
    expected = answer(theirs, statement)
    for _ in range(runs.sized(3, 8)):
        assert answer(ours, statement) == expected, statement


@pytest.mark.slow
@pytest.mark.parametrize("statement", STATEMENTS, ids=range(len(STATEMENTS)))
def test_statement(both, statement):
    compare(both, statement)


@pytest.mark.slow(share=2)
@pytest.mark.share(3)
@pytest.mark.parametrize("column", ["i", "s", "f", "d", "v", "day"])
def test_comparisons_with_all_rows_of_a_subquery(both, column):
    for condition in ["id < 0", "id = 1", "id < 6", f"{column} IS NOT NULL"]:
        subquery = f"(SELECT {column} FROM t WHERE {condition})"
        tests = [f"{column} {test} {subquery}" for test in ["IN", "NOT IN", "= ALL", "<> ANY", ">= ALL", "< ANY"]]
        compare(both, f"SELECT id, {', '.join(tests)} FROM t WHERE id < 13 ORDER BY id")


@pytest.mark.slow
@pytest.mark.parametrize("sides", [(120, 9), (9, 120), (120, 0), (0, 120)], ids=str)
def test_joins_without_keys(both, sides):
    a, b = (f"(SELECT * FROM t WHERE id <= {rows} UNION ALL SELECT * FROM t WHERE id < {rows} / 2)" for rows in sides)
    near = "a.i > b.i + 2 AND a.s < b.s"
    for kind in ["INNER", "LEFT", "RIGHT"]:
        compare(both, f"SELECT b.s, a.id, b.id FROM {a} a {kind} JOIN {b} b ON {near} ORDER BY 2, 3")
    for test in ["EXISTS", "NOT EXISTS", "id = 2 OR EXISTS"]:
        compare(both, f"SELECT id, s FROM {a} a WHERE {test} (SELECT FROM {b} b WHERE {near}) ORDER BY 1")
    # PostgreSQL has no full join on such a condition.
    left, right, full = (f"SELECT a.id, b.id FROM {a} a {it} JOIN {b} b ON {near}" for it in ["LEFT", "RIGHT", "FULL"])
    expected = answer(both[1], f"{left} UNION ALL {right} WHERE a.id IS NULL ORDER BY 1, 2")
    assert answer(both[0], f"{full} ORDER BY 1, 2") == expected


@pytest.mark.slow
@pytest.mark.share(3)
@pytest.mark.parametrize("row", ["i, s", "d, id / 2, s", "f, i", "v, day, i"])
def test_a_row_with_nulls_in_a_subquery(both, row):
    for condition in ["id < 0", "id < 3", "id % 9 = 4", "i < 2 OR i IS NULL"]:
        subquery = f"(SELECT {row} FROM t WHERE {condition})"
        compare(both, f"SELECT id FROM t WHERE ({row}) NOT IN {subquery} ORDER BY id")
        compare(both, f"SELECT id, ({row}) IN {subquery} FROM t ORDER BY id")


def test_an_update_with_a_large_in_checks_changed_rows_again(both):
    update = "UPDATE job SET is_done = true WHERE id = 1 OR owner IN (SELECT id FROM t WHERE id > 100) RETURNING id"
    for connection in both:
        connection.execute("CREATE TABLE job AS SELECT id, id + 95 AS owner, false is_done FROM t WHERE id < 10")
        assert connection is both[1] or "extreme_items" in str(answer(connection, f"EXPLAIN {update}"))
        blockers = f"SELECT pg_blocking_pids({connection.info.backend_pid})"
        with (
            concurrent.futures.ThreadPoolExecutor(1) as pool,
            psycopg.connect(connection.info.dsn, password=connection.info.password) as other,
        ):
            other.execute("UPDATE job SET owner = CASE id WHEN 6 THEN 0 WHEN 7 THEN 110 END WHERE id < 9")
            waiter = pool.submit(connection.execute, update)
            waiting.until("the update waits", lambda query=blockers: other.execute(query).fetchone()[0])
            other.commit()
            assert sorted(waiter.result()) == [(1,), (7,), (9,)]
