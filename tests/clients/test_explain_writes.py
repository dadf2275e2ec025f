"""EXPLAIN ANALYZE of a write shows the plan that has found its rows, with their counts."""

import psycopg
import pytest

TABLE = "CREATE TEMP TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT i, i % 10 FROM generate_series(1, 100) i"


@pytest.mark.parametrize(
    ("statement", "head"),
    [
        ("UPDATE t SET n = n WHERE n = %s", "Update on t"),
        ("DELETE FROM t WHERE n = %s RETURNING id", "Delete on t"),
        ("INSERT INTO t SELECT -id, -1 FROM t WHERE n = %s", "Insert on t"),
        ("MERGE INTO t USING t s ON s.id = t.id AND s.n = %s WHEN MATCHED THEN DELETE", "Merge on t"),
    ],
)
def test_each_execution_has_its_own_counts(server, statement, head):
    with psycopg.connect(server.url(), autocommit=True) as db:
        db.execute(TABLE)
        for n in (1, 2, 3):
            lines = [line for (line,) in db.execute(f"EXPLAIN ANALYZE {statement}", [n], prepare=True)]
            assert lines[0] == f"{head}  (rows=10)"
            assert any("rows=10)" in line for line in lines[1:])
            assert any(line.startswith("Execution Time") for line in lines)


def test_a_policy_hides_the_counts_of_the_steps(server):
    with psycopg.connect(server.url()) as db:
        db.execute("""
            CREATE ROLE explainer; CREATE TABLE explained AS SELECT generate_series(1, 100) AS id;
            GRANT ALL ON explained TO explainer; ALTER TABLE explained ENABLE ROW LEVEL SECURITY;
            CREATE POLICY few ON explained USING (id <= 3); SET LOCAL ROLE explainer""")
        lines = [line for (line,) in db.execute("EXPLAIN ANALYZE DELETE FROM explained")]
        db.rollback()
    assert "Rows: 3" in lines
    assert not any("rows=" in line for line in lines)


def test_the_plan_names_the_partitions_that_are_read(server):
    with psycopg.connect(server.url()) as db:
        db.execute("""
            CREATE TABLE explained_parts (k int) PARTITION BY LIST (k);
            CREATE TABLE explained_one PARTITION OF explained_parts FOR VALUES IN (1);
            CREATE TABLE explained_two PARTITION OF explained_parts FOR VALUES IN (2)""")
        rows = db.execute("EXPLAIN (ANALYZE, VERBOSE) DELETE FROM explained_parts WHERE k = 1").fetchall()
        db.rollback()
    assert "explained_one" in str(rows)
    assert "explained_two" not in str(rows)


MOVE = """
    WITH moved AS (DELETE FROM t WHERE n = %s RETURNING id), unread AS (UPDATE t SET n = n WHERE id = 100)
    {}"""


@pytest.mark.parametrize(
    ("main", "rows", "left"),
    [("INSERT INTO t SELECT -id, -1 FROM moved", 10, 100), ("SELECT * FROM moved LIMIT 3", 3, 90)],
)
def test_each_write_of_a_with_clause_has_its_own_plan(server, main, rows, left):
    statement = MOVE.format(main)
    with psycopg.connect(server.url(), autocommit=True) as db:
        db.execute(TABLE)
        lines = [line.strip(" ->") for (line,) in db.execute(f"EXPLAIN {statement}", [1])]
        assert lines[lines.index("CTE moved") + 1] == "Delete on t"
        assert db.execute("SELECT count(*) FROM t WHERE n = 1").fetchone() == (10,)

        lines = [line.strip(" ->") for (line,) in db.execute(f"EXPLAIN ANALYZE {statement}", [1])]
        assert lines[lines.index("CTE moved") + 1] == "Delete on t  (rows=10)"
        assert lines[lines.index("CTE unread") + 1] == "Update on t  (rows=1)"
        assert db.execute("SELECT count(*), count(*) FILTER (WHERE n = 1) FROM t").fetchone() == (left, 0)

        (document,) = db.execute(f"EXPLAIN (ANALYZE, FORMAT JSON) {statement}", [2]).fetchone()
        plan = document[0]["Plan"]
        parts = {part["Subplan Name"]: part["Actual Rows"] for part in plan["Plans"] if "Subplan Name" in part}
        assert (plan["Actual Rows"], parts) == (rows, {"CTE moved": 10, "CTE unread": 1})


def test_a_query_may_begin_with_a_parenthesis(server):
    with psycopg.connect(server.url()) as db:
        assert "Union" in str(db.execute("EXPLAIN (SELECT 1) UNION ALL (SELECT 2)").fetchall())
