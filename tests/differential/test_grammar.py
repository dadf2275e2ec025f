"""A statement that PostgreSQL can parse either runs or gets 0A000. PostgreSQL's own parser, libpg_query, decides what it can parse."""

import ast
import itertools
import pathlib
import re
from collections.abc import Iterator

import psycopg
import pytest
from pglast import keywords, parser

HERE = pathlib.Path(__file__).parent
ALTERNATIVES = re.compile(r"\{([^{}]*)\}")
SEPARATOR = re.compile(r"(?<!\|)\|(?!\|)")
# A synopsis with more combinations than this is tested with each alternative once.
COMBINATIONS_MAX = 24

OBJECTS = """
    CREATE ROLE r;
    CREATE SCHEMA s;
    CREATE TYPE e AS ENUM ('a', 'b');
    CREATE DOMAIN d AS int CONSTRAINT k CHECK (VALUE > 0);
    CREATE SEQUENCE q;
    CREATE TABLE t (a int PRIMARY KEY, b text, c int, l int[]);
    CREATE UNIQUE INDEX i ON t (b);
    CREATE TABLE u (i int GENERATED ALWAYS AS IDENTITY CONSTRAINT f REFERENCES t);
    CREATE TABLE p (a int) PARTITION BY LIST (a);
    CREATE VIEW v AS SELECT a FROM t;
    CREATE POLICY o ON t USING (true);
"""


def is_valid(statement: str) -> bool:
    """Whether PostgreSQL parses the text as one statement."""
    try:
        return "\0" not in statement and len(parser.split(statement)) == 1
    except (parser.ParseError, UnicodeError):
        return False


def expanded(synopsis: str) -> Iterator[str]:
    parts = ALTERNATIVES.split(synopsis)
    choices = [SEPARATOR.split(part) if at % 2 else [part] for at, part in enumerate(parts)]
    combinations = list(itertools.product(*choices))
    if len(combinations) > COMBINATIONS_MAX:
        combinations = [tuple(it[at % len(it)] for it in choices) for at in range(max(map(len, choices)))]
    return ("".join(combination).strip() for combination in combinations)


def synopses() -> list[str]:
    lines = (HERE / "synopses.txt").read_text().splitlines()
    return [statement for line in lines if line and not line.startswith("#") for statement in expanded(line)]


def texts_of(path: pathlib.Path) -> Iterator[str]:
    """The texts in a test file that may be SQL."""
    if path.suffix == ".py":
        nodes = ast.walk(ast.parse(path.read_text()))
        yield from (it.value for it in nodes if isinstance(it, ast.Constant) and isinstance(it.value, str))
    elif path.suffix == ".slt":
        yield from re.findall(r"^(?:statement|query).*\n((?:(?!----).+\n)+)", path.read_text(), re.MULTILINE)
    else:
        text = re.sub(r"^\\.*", "", path.read_text(errors="replace"), flags=re.MULTILINE)
        yield from [text, *text.splitlines()]


def statements_of_tests() -> list[str]:
    found = set()
    for path in HERE.parent.rglob("*"):
        if path.suffix not in (".py", ".slt", ".sql") or "node_modules" in path.parts:
            continue
        for text in texts_of(path):
            try:
                found.update(parser.split(text, with_parser=False))
            except (parser.ParseError, UnicodeError):
                continue
    return sorted(filter(is_valid, found))


class Client:
    """A connection that reports errors instead of raising them."""

    def __init__(self, connection: psycopg.Connection) -> None:
        self.libpq = connection.pgconn

    def error(self, statement: str) -> tuple[str, str, str]:
        """The SQLSTATE, the message and the position of the statement's error. All are empty if it succeeds."""
        result = self.libpq.exec_(statement.encode())
        state, message, position = ((result.error_field(ord(field)) or b"").decode() for field in "CMP")
        return state, message, position

    def parse_error(self, statement: str) -> tuple[str, str, str]:
        """The error in a failed transaction, where a statement is parsed but does not run."""
        if self.libpq.transaction_status != psycopg.pq.TransactionStatus.INERROR:
            self.error("BEGIN")
            self.error("SELECT 1 / 0")
        assert self.libpq.transaction_status == psycopg.pq.TransactionStatus.INERROR
        return self.error(statement)


@pytest.fixture
def client(server) -> Iterator[Client]:
    with psycopg.connect(server.url(), autocommit=True) as connection:
        yield Client(connection)
        # psycopg would commit what a test has left open, and later tests share the server.
        connection.rollback()


def test_the_synopses_are_valid() -> None:
    assert [statement for statement in synopses() if not is_valid(statement)] == []


@pytest.mark.slow
def test_no_statement_of_the_synopses_is_a_syntax_error(client: Client) -> None:
    wrong = {}
    for statement in synopses():
        # Each statement runs in a savepoint. Those that would end the transaction, or outlast it, are only parsed.
        if re.match("COMMIT|END|ROLLBACK|ABORT|PREPARE|DEALLOCATE|COPY", statement):
            state, message, _ = client.parse_error(statement)
            client.error("ROLLBACK")
        else:
            if client.libpq.transaction_status == psycopg.pq.TransactionStatus.IDLE:
                assert client.error(f"BEGIN; {OBJECTS}; SAVEPOINT created")[0] == ""
            state, message, _ = client.error(statement)
            assert client.error("ROLLBACK TO created")[0] == "", statement
        if state in ("42601", "XX000") or message.startswith("the syntax at"):
            wrong[statement] = message
    assert wrong == {}


@pytest.mark.slow
def test_no_statement_of_the_tests_is_a_syntax_error(client: Client) -> None:
    statements = statements_of_tests()
    assert len(statements) > 5_000
    # libpg_query does not look into the body of a DO block.
    errors = {it: client.parse_error(it) for it in statements if not re.match(r"(--.*\n|\s)*do\b", it, re.IGNORECASE)}
    # PostgreSQL also has 42601 for some errors that it finds after parsing, but words them differently.
    assert {it: error for it, error in errors.items() if error[0] == "42601" and " at " in error[1]} == {}


@pytest.mark.slow(share=6)
@pytest.mark.parametrize(
    "template",
    [
        "CREATE TABLE {0} ({0} int CHECK ({0} > 0), UNIQUE ({0}))",
        "ALTER TABLE {0} ADD {0} int, ALTER {0} SET DEFAULT 1, DROP {0}",
        "SELECT {0}, {0}.{0} FROM {0} WHERE {0} = 1 ORDER BY {0}",
        "UPDATE {0} SET {0} = {0} + 1 RETURNING {0}",
        "INSERT INTO {0} ({0}) SELECT 1 {0} FROM t {0}",
        "GRANT SELECT ({0}) ON {0} TO {0}",
    ],
)
def test_keywords_are_names_where_postgresql_allows_it(client: Client, template: str) -> None:
    words = sorted(keywords.UNRESERVED_KEYWORDS | keywords.COL_NAME_KEYWORDS)
    errors = {it: client.parse_error(it) for it in map(template.format, words) if is_valid(it)}
    assert len(errors) > 300
    assert {it: error for it, error in errors.items() if error[0] != "25P02"} == {}


@pytest.mark.parametrize(
    "statement",
    [
        "CREATE TABLE t (a int, b)",
        "CREATE TABLE t (a int DEFAULT 1 +, b int)",
        "CREATE TABLE t (a int CHECK (a >))",
        "CREATE TABLE t (a int) PARTITION BY RANGE a",
        "CREATE TABLE t (LIKE u INCLUDING nothing)",
        "CREATE INDEX ON t (a) WHERE",
        "CREATE VIEW v AS SELECT * FORM t",
        "CREATE POLICY p ON t USING a > 0",
        "ALTER TABLE t ALTER a SET NULL",
        "ALTER TABLE t ENABLE ROW SECURITY",
        "GRANT SELECT ON t FROM r",
        "SELECT 1; COMMIT nonsense",
        "SELECT 1;\nCREATE ROLE r PASSWORD 1",
        "DROP TABLE; SELECT 1",
        "PREPARE p AS SELECT (1",
        "SELECT a FROM t WHERE a IN (1, 2 ORDER BY 1",
        "SELECT CASE WHEN true THEN 1 FROM t",
        "UPDATE t SET a WHERE true",
    ],
)
def test_a_syntax_error_has_the_message_and_the_position_of_postgresql(client: Client, statement: str) -> None:
    with pytest.raises(parser.ParseError) as expected:
        parser.parse_sql(statement)
    message, offset = expected.value.args
    assert client.error(statement) == ("42601", message, str((len(statement) if offset is None else offset) + 1))
