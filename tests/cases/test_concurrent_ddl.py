"""One session changes a table in a transaction, and a second that changes it meanwhile has to wait. What both were told is done is there afterwards."""

from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
from harness import waiting

COLUMNS = (
    "SELECT string_agg(column_name, ',' ORDER BY column_name) FROM information_schema.columns WHERE table_name = 'two'"
)
COUNT = "SELECT count(*) FROM two"
ADD_COLUMN = "ALTER TABLE two ADD COLUMN c int"
# What the first session does, what the second, a question afterwards with its answer, and the SQLSTATE of the second if it is to fail.
PAIRS = [
    ("ALTER TABLE two ADD COLUMN b int", ADD_COLUMN, COLUMNS, "a,b,c", None),
    ("CREATE INDEX ON two (a)", ADD_COLUMN, "SELECT count(*) FROM pg_indexes WHERE tablename = 'two'", 1, None),
    (
        "ALTER TABLE two ADD CONSTRAINT positive CHECK (a > 0)",
        ADD_COLUMN,
        "SELECT count(*) FROM pg_constraint WHERE conname = 'positive'",
        1,
        None,
    ),
    ("TRUNCATE two", ADD_COLUMN, COUNT, 0, None),
    ("DROP TABLE two", ADD_COLUMN, "SELECT count(*) FROM pg_class WHERE relname = 'two'", 0, "42P01"),
    ("INSERT INTO two VALUES (NULL)", "ALTER TABLE two ALTER COLUMN a SET NOT NULL", COUNT, 3, "23502"),
    ("INSERT INTO two VALUES (1)", "CREATE UNIQUE INDEX ON two (a)", COUNT, 3, "23505"),
    (
        "ALTER TABLE two RENAME TO three",
        ADD_COLUMN,
        "SELECT count(*) FROM pg_class WHERE relname IN ('two', 'three')",
        1,
        "42P01",
    ),
]


@pytest.mark.parametrize(("first", "second", "question", "answer", "state"), PAIRS)
def test_changes_of_a_table_by_two_sessions_are_both_there(
    server, first: str, second: str, question: str, answer: object, state: str | None
) -> None:
    def run_second(connection: psycopg.Connection) -> str | None:
        try:
            connection.execute(second)
        except psycopg.Error as error:
            return error.sqlstate or str(error)
        return None

    with (
        psycopg.connect(server.url(), autocommit=True) as watching,
        psycopg.connect(server.url(), autocommit=True) as blocked,
        ThreadPoolExecutor(1) as pool,
        psycopg.connect(server.url()) as changing,
    ):
        for statement in [
            "DROP TABLE IF EXISTS two, three",
            "CREATE TABLE two (a int)",
            "INSERT INTO two VALUES (1), (2)",
        ]:
            watching.execute(statement)
        blocked.execute(f"SET statement_timeout = '{waiting.PATIENCE}s'")
        changing.execute(first)
        outcome = pool.submit(run_second, blocked)
        waiting.until_blocked(watching, blocked.info.backend_pid, outcome)
        changing.commit()
        assert (outcome.result(), watching.execute(question).fetchone()[0]) == (state, answer)
