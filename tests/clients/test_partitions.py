"""Partitioned tables where one session cannot show it: plans, concurrent sessions, restarts, backups and query nodes.

tests/differential/test_partition_trees.py compares their rows and errors with PostgreSQL's.
"""

import concurrent.futures
import contextlib
import os
import pathlib
import random
import time
from collections.abc import Iterator

import psycopg
import pytest
from harness import runs, servers, waiting

BINARY = os.environ.get("QUIVER_BIN", "")
needs_binary = pytest.mark.skipif(not BINARY, reason="QUIVER_BIN names no binary")

TREE = """
    CREATE TABLE docs (tenant int, id int, v vector(2), PRIMARY KEY (tenant, id)) PARTITION BY LIST (tenant);
    CREATE INDEX ON docs USING hnsw (v vector_l2_ops);
    CREATE TABLE docs_1 PARTITION OF docs FOR VALUES IN (1);
    CREATE TABLE docs_2 (v vector(2), id int NOT NULL, tenant int NOT NULL);
    ALTER TABLE docs ATTACH PARTITION docs_2 FOR VALUES IN (2);
    CREATE TABLE docs_rest PARTITION OF docs DEFAULT;
    INSERT INTO docs SELECT i % 3 + 1, i, ARRAY[i, 0]::vector FROM generate_series(1, 300) i
"""
NEAREST = "SELECT id FROM docs WHERE {} ORDER BY v <-> '[100.2,0]' LIMIT 3"


@pytest.fixture
def db(server) -> Iterator[psycopg.Connection]:
    with psycopg.connect(server.url(), autocommit=True) as connection:
        connection.execute(TREE)
        yield connection


@pytest.fixture
def other(server) -> Iterator[psycopg.Connection]:
    with psycopg.connect(server.url(), autocommit=True) as connection:
        yield connection


def column(db: psycopg.Connection, sql: str, *values, **options) -> list:
    return [row[0] for row in db.execute(sql, values or None, **options)]


def plan(db: psycopg.Connection, sql: str, *values) -> str:
    return "\n".join(column(db, f"EXPLAIN VERBOSE {sql}", *values))


def after_commit(
    db: psycopg.Connection, first: str, other: psycopg.Connection, second: str, last: str = "SELECT 1"
) -> psycopg.Cursor:
    """Runs `second` while the transaction of `first` is open, which runs `last` and commits once `second` waits for it."""
    with concurrent.futures.ThreadPoolExecutor() as pool:
        with db.transaction():
            db.execute(first)
            statement = pool.submit(other.execute, second)
            waiting.until_blocked(db, other.info.backend_pid, statement)
            db.execute(last)
        return statement.result()


def test_explain_names_the_partitions_that_are_read(db):
    db.execute("SET app.tenant = 2")
    for condition, shown in [
        ("tenant = 1", "1 of 3, selected=[docs_1]"),
        ("tenant IN (2, 9)", "2 of 3, selected=[docs_2, docs_rest]"),
        ("tenant = current_setting('app.tenant')::int", "1 of 3, selected=[docs_2]"),
        ("id > 5", "3 of 3"),
    ]:
        assert f"partitions={shown}" in plan(db, f"SELECT * FROM docs WHERE {condition}")
        searched = plan(db, NEAREST.format(condition))
        assert f"partitions={shown}" in searched and searched.count("VectorTopK") == 1
    assert "selected=[docs_2]" in plan(db, NEAREST.format("tenant = %s"), 2)
    assert "key lookup=docs_pkey" in plan(db, "SELECT * FROM docs WHERE tenant = 2 AND id = 1")
    assert "partitions=1 of 3" in "".join(column(db, f"EXPLAIN {NEAREST.format('tenant = 1')}"))


def test_a_cached_plan_prunes_at_each_execution(db, other):
    by_parameter, by_setting = (NEAREST.format(f"tenant = {it}") for it in ["%s", "current_setting('app.tenant')::int"])

    def check(expected: dict[int, list[int]]) -> None:
        for tenant in [*expected] * 8:
            db.execute(f"SET app.tenant = {tenant}")
            assert column(db, by_parameter, tenant, prepare=True) == expected[tenant]
            assert column(db, by_setting, prepare=True) == expected[tenant]

    check({1: [99, 102, 96], 2: [100, 103, 97], 3: [101, 98, 104], 4: []})
    other.execute("CREATE TABLE docs_4 PARTITION OF docs FOR VALUES IN (4); INSERT INTO docs VALUES (4, 7, '[0,0]')")
    other.execute("ALTER TABLE docs DETACH PARTITION docs_2; TRUNCATE docs_1")
    check({1: [], 2: [], 3: [101, 98, 104], 4: [7]})


def test_a_prepared_insert_follows_the_bounds(db, other):
    into = "INSERT INTO {} (tenant, id) VALUES (4, %s) RETURNING tableoid::regclass::text"
    for id_ in range(8):
        assert column(db, into.format("docs"), id_, prepare=True) == ["docs_rest"]
        assert column(db, into.format("docs_rest"), -1 - id_, prepare=True) == ["docs_rest"]
    other.execute("DELETE FROM docs WHERE tenant = 4; CREATE TABLE docs_4 PARTITION OF docs FOR VALUES IN (4)")
    assert column(db, into.format("docs"), 1, prepare=True) == ["docs_4"]
    with pytest.raises(psycopg.errors.CheckViolation):
        column(db, into.format("docs_rest"), 2, prepare=True)


def test_copy_routes_rows_and_checks_bounds(db):
    with db.cursor().copy("COPY docs (tenant, id) FROM STDIN") as copy:
        copy.write("".join(f"{i % 4}\t{i}\n" for i in range(1000, 21_000)))
    counts = db.execute("SELECT tableoid::regclass::text, count(*) FROM docs WHERE id >= 1000 GROUP BY 1 ORDER BY 1")
    assert counts.fetchall() == [
        ("docs_1", 5000),
        ("docs_2", 5000),
        ("docs_rest", 10_000),
    ]
    with (
        pytest.raises(psycopg.errors.CheckViolation),
        db.cursor().copy("COPY docs_1 (tenant, id) FROM STDIN") as copy,
    ):
        copy.write("1\t-1\n2\t-2\n")
    assert column(db, "SELECT id FROM docs WHERE id < 0") == []


@pytest.mark.parametrize("table", ["docs", "docs_rest"])
def test_a_new_partition_waits_for_rows_on_their_way_to_the_default(db, other, table):
    insert = f"INSERT INTO {table} (tenant, id) VALUES (4, 1)"
    with pytest.raises(psycopg.errors.CheckViolation):
        after_commit(db, insert, other, "CREATE TABLE docs_4 PARTITION OF docs FOR VALUES IN (4)")


def test_a_waiting_insert_sees_the_new_partition(db, other):
    create = "CREATE TABLE docs_{0} PARTITION OF docs FOR VALUES IN ({0})"
    insert = "INSERT INTO docs (tenant, id) VALUES (4, 1) RETURNING tableoid::regclass::text"
    assert after_commit(db, create.format(4), other, insert).fetchall() == [("docs_4",)]
    with pytest.raises(psycopg.errors.CheckViolation):
        after_commit(
            db,
            create.format(5),
            other,
            "INSERT INTO docs_rest (tenant, id) VALUES (5, 1)",
        )
    with pytest.raises(psycopg.errors.InvalidObjectDefinition):
        after_commit(
            db,
            create.format(6),
            other,
            "CREATE TABLE twin PARTITION OF docs FOR VALUES IN (6)",
        )


def test_attach_waits_for_writers_of_the_table(db, other):
    db.execute("CREATE TABLE docs_4 (LIKE docs)")
    attach = "ALTER TABLE docs ATTACH PARTITION docs_4 FOR VALUES IN (4)"
    with pytest.raises(psycopg.errors.CheckViolation):
        after_commit(db, "INSERT INTO docs_4 VALUES (5, 1)", other, attach)


def test_a_waiting_insert_sees_that_its_partition_was_emptied(db, other):
    after_commit(db, "TRUNCATE docs_1", other, "INSERT INTO docs (tenant, id) VALUES (1, 3)")
    assert column(db, "SELECT id FROM docs WHERE tenant = 1") == [3]


def test_readers_do_not_wait_for_a_change_of_the_tree(db, other):
    with db.transaction():
        db.execute("ALTER TABLE docs DETACH PARTITION docs_1; DROP TABLE docs_2")
        assert column(other, "SELECT count(*) FROM docs") == [300]
    assert column(other, "SELECT count(*) FROM docs") == [100]


def test_a_waiting_update_sees_the_newest_row(db, other):
    update = "UPDATE docs SET v = v + '[1,0]' WHERE id = 1 RETURNING v::text"
    assert after_commit(db, update, other, update).fetchall() == [("[3,0]",)]


def test_a_waiting_update_follows_a_row_that_has_moved(db, other):
    update = "UPDATE docs SET v = NULL WHERE id = 1 RETURNING tenant"
    assert after_commit(db, "UPDATE docs SET tenant = 1 WHERE id = 1", other, update).fetchall() == [(1,)]


LEVELS = """
    CREATE TABLE owners (id int PRIMARY KEY);
    INSERT INTO owners VALUES (1);
    CREATE TABLE older (a int, b int, owner int);
    CREATE TABLE top (a int, b int, owner int REFERENCES owners ON DELETE {}) PARTITION BY LIST (a);
    CREATE TABLE middle PARTITION OF top FOR VALUES IN (1) PARTITION BY LIST (b);
    CREATE TABLE leaf PARTITION OF middle FOR VALUES IN (1);
    ALTER TABLE top ATTACH PARTITION older FOR VALUES IN (0);
    INSERT INTO top VALUES (0, 0), (1, 1)
"""


@pytest.mark.slow(share=2)
@pytest.mark.parametrize(
    "write",
    [
        "CREATE TABLE fresh PARTITION OF top FOR VALUES IN (2); INSERT INTO top VALUES (2, 2, 1)",
        "CREATE TABLE fresh PARTITION OF middle FOR VALUES IN (2); INSERT INTO top VALUES (1, 2, 1)",
        "TRUNCATE leaf; INSERT INTO leaf VALUES (1, 1, 1)",
    ],
)
@pytest.mark.parametrize("action", ["NO ACTION", "CASCADE"])
def test_a_waiting_delete_finds_the_rows_that_reference_its_key(db, other, write, action):
    db.execute(LEVELS.format(action))
    with contextlib.suppress(psycopg.errors.ForeignKeyViolation):
        after_commit(db, write, other, "DELETE FROM owners")
    left = [1] if action == "NO ACTION" else []
    assert column(db, "SELECT id FROM owners") == column(db, "SELECT owner FROM top WHERE owner = 1") == left


def test_a_waiting_insert_finds_a_referenced_key_in_its_new_partition(db, other):
    db.execute("CREATE TABLE notes (tenant int, id int, FOREIGN KEY (tenant, id) REFERENCES docs)")
    db.execute("INSERT INTO docs VALUES (4, 1)")
    move = """
        DELETE FROM docs WHERE tenant = 4;
        CREATE TABLE docs_4 PARTITION OF docs FOR VALUES IN (4);
        INSERT INTO docs VALUES (4, 1)"""
    assert after_commit(db, move, other, "INSERT INTO notes VALUES (4, 1)").rowcount == 1


@pytest.mark.parametrize(
    ("first", "second", "last"),
    [
        ("INSERT INTO top VALUES (1, 1)", "DROP TABLE older", "INSERT INTO top VALUES (0, 1)"),
        ("INSERT INTO top VALUES (1, 1)", "TRUNCATE top", "INSERT INTO top VALUES (0, 1)"),
        ("CREATE TABLE fresh PARTITION OF middle FOR VALUES IN (2)", "UPDATE top SET owner = 1", "DROP TABLE leaf"),
    ],
)
def test_writers_and_ddl_lock_a_tree_in_the_same_order(db, other, first, second, last):
    db.execute(LEVELS.format("CASCADE"))
    assert after_commit(db, first, other, second, last).statusmessage.split()[0] == second.split()[0]


def test_dropping_a_partition_does_not_wait_for_writers_of_a_referenced_table(db, other):
    db.execute(LEVELS.format("CASCADE"))
    with db.transaction():
        db.execute("INSERT INTO owners VALUES (2)")
        other.execute(f"SET lock_timeout = '{waiting.PATIENCE}s'; DROP TABLE older")
    assert column(db, "SELECT a FROM top") == [1]


@pytest.mark.slow
def test_rows_stay_within_their_bounds_while_partitions_come_and_go(server, db):
    deadline = time.monotonic() + runs.sized(3, 15)
    retried = (
        psycopg.errors.CheckViolation,
        psycopg.errors.SerializationFailure,
        psycopg.errors.DeadlockDetected,
    )

    def repeat(client: int, statement) -> int:
        done, dice = 0, random.Random(f"{runs.SEED} {client}")
        with psycopg.connect(server.url(), autocommit=True) as connection:
            while time.monotonic() < deadline or not done:
                try:
                    connection.execute(statement(dice))
                    done += 1
                except retried:
                    pass
        return done

    def move(dice: random.Random) -> str:
        return f"UPDATE docs SET tenant = {dice.randint(1, 9)} WHERE id = {dice.randint(1, 300)}"

    def split(dice: random.Random) -> str:
        name, tenant = f"docs_{dice.getrandbits(40)}", dice.randint(3, 9)
        return f"""
            CREATE TABLE {name} PARTITION OF docs FOR VALUES IN (-1);
            ALTER TABLE docs DETACH PARTITION {name};
            WITH moved AS (DELETE FROM docs WHERE tenant = {tenant} RETURNING *) INSERT INTO {name} SELECT * FROM moved;
            ALTER TABLE docs ATTACH PARTITION {name} FOR VALUES IN ({tenant});
            ALTER TABLE docs DETACH PARTITION {name};
            INSERT INTO docs SELECT * FROM {name};
            DROP TABLE {name}
        """

    def count(_dice: random.Random) -> str:
        return "SELECT 1 / (count(*) = 300)::int FROM docs"

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(repeat, range(4), [move, move, split, count]))
    assert column(db, "SELECT id FROM docs ORDER BY 1") == list(range(1, 301))
    placed = "SELECT count(*) FROM docs WHERE tableoid::regclass::text <> 'docs_' || coalesce(nullif(least(tenant, 3), 3)::text, 'rest')"
    assert column(db, placed) == [0]


@needs_binary
def test_a_tree_survives_a_restart_and_a_backup(tmp_path: pathlib.Path):
    everything = "SELECT tenant, id, v::text FROM {} ORDER BY id"
    with (
        servers.quiver(BINARY, str(tmp_path)) as started,
        psycopg.connect(started.url(), autocommit=True) as db,
    ):
        db.execute(f"CREATE EXTENSION IF NOT EXISTS vector; {TREE}")
        db.execute("CHECKPOINT")
        db.execute("CREATE TABLE docs_4 PARTITION OF docs FOR VALUES IN (4); UPDATE docs SET tenant = 4 WHERE id = 100")
        db.execute(f"BACKUP TO '{tmp_path}/backup'")
        rows = db.execute(everything.format("docs")).fetchall()
    with (
        servers.quiver(BINARY, str(tmp_path)) as started,
        psycopg.connect(started.url(), autocommit=True) as db,
    ):
        assert db.execute(everything.format("docs")).fetchall() == rows
        assert column(db, NEAREST.format("tenant IN (2, 4)")) == [100, 103, 97]
        db.execute("DROP TABLE docs")
        assert db.execute(f"RESTORE TABLE docs FROM '{tmp_path}/backup' AS whole").statusmessage == "RESTORE 300"
        assert db.execute(everything.format("whole")).fetchall() == rows
        assert db.execute(f"RESTORE TABLE docs_2 FROM '{tmp_path}/backup' AS part").statusmessage == "RESTORE 99"
        kinds = "SELECT relkind::text, relispartition FROM pg_class WHERE relname IN ('whole', 'part')"
        assert db.execute(kinds).fetchall() == [("r", False)] * 2


@needs_binary
def test_restoring_a_tree_leaves_out_the_expired_rows_of_its_partitions(tmp_path: pathlib.Path):
    with (
        servers.quiver(BINARY, str(tmp_path)) as started,
        psycopg.connect(started.url(), autocommit=True) as db,
    ):
        db.execute("""
            CREATE TABLE leases (id int, until timestamptz) PARTITION BY LIST (id);
            CREATE TABLE leases_rest PARTITION OF leases DEFAULT WITH (ttl_expiration_expression = until);
            INSERT INTO leases VALUES (1, NULL), (2, clock_timestamp() + interval '1 second')""")
        db.execute(f"BACKUP TO '{tmp_path}/backup'")
        db.execute("SELECT pg_sleep(1)")
        for table in ["leases", "leases_rest"]:
            restored = db.execute(f"RESTORE TABLE {table} FROM '{tmp_path}/backup' AS {table}_copy")
            assert (restored.statusmessage, column(db, f"SELECT id FROM {table}_copy")) == ("RESTORE 1", [1])


@needs_binary
def test_one_search_of_several_partitions_spreads_over_query_nodes():
    with (
        servers.query_nodes(BINARY) as gateway,
        psycopg.connect(gateway.url(), autocommit=True) as db,
    ):
        db.execute(f"CREATE EXTENSION IF NOT EXISTS vector; {TREE}")
        db.execute("VACUUM docs")
        for query, expected in [
            (NEAREST.format("tenant <> 2"), [101, 99, 102]),
            ("SELECT sum(id) FROM docs WHERE tenant IN (1, 3)", [30_200]),
        ]:
            explain = f"EXPLAIN ANALYZE {query}"
            waiting.until(
                f"a query node runs {query}", lambda explain=explain: "query node" in str(column(db, explain))
            )
            assert column(db, query) == expected
