"""Sends the statements recorded from real clients, and psql's meta-commands, to PostgreSQL and Quiver, and compares the answers.

The recordings are in `tests/data/clients`. Answers are compared as text, with one line for each row.
"""

import difflib
import functools
import json
import os
import pathlib
import re
import struct
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass

import pglast
import psycopg
import pytest
from harness import runs
from harness.answers import Answer, Session, Statement, shown_value
from psycopg import pq
from psycopg.conninfo import make_conninfo

RECORDINGS = pathlib.Path(__file__).parents[1] / "data" / "clients"
DATABASE = "captured"
SEPARATOR = "--next--"

# Each recording, and how many of its statements return rows.
CLIENTS = {
    "alembic": 20,
    "asyncpg": 6,
    "django": 36,
    "psql": 36,
    "psycopg3": 4,
    "sqlalchemy_psycopg": 30,
    "sqlalchemy_psycopg2": 32,
}
META_COMMANDS = [
    *[r"\d", r"\d items", r"\d+ items", r"\d parent", r"\d items_embedding_idx", r"\d parent_id_seq", r"\d v_items"],
    *[r"\d+ v_items", r"\d totals", r"\d+ events", r"\d events_2024", r"\dA", r"\dAc hnsw", r"\db", r"\dC", r"\dD"],
    *[r"\dconfig work_mem", r"\dd", r"\df", r"\df l2_distance", r"\di", r"\di+", r"\dm", r"\dn", r"\do", r"\dP"],
    *[r"\dp", r"\dp items", r"\drds", r"\ds", r"\dT", r"\dT vector", r"\dT+ mood", r"\dt", r"\dt+", r"\du", r"\dv"],
    *[r"\dx", r"\dx+ vector", r"\encoding", r"\l", r"\sf vector_add", r"\sf unchanged", r"\sv v_items"],
]


@dataclass(frozen=True)
class Difference:
    """The text that matches `ignored` may differ in the answer to each statement or meta-command that matches `subject`.

    A test fails if such an answer no longer needs the exception.
    """

    reason: str
    subject: str
    ignored: str
    # The first version of psql that shows the difference.
    since_psql: int = 0

    def applies_to(self, subject: str) -> bool:
        return re.search(self.subject, subject, re.DOTALL) is not None


# The answers describe the server itself.
LEGITIMATE = [
    Difference("The version names the product and its build.", r"catalog\.version\(\)", r"(?<=^PostgreSQL 16\.14 ).*"),
    Difference(
        "Quiver stores rows in another format, so their sizes differ.",
        r"^\\d[it]\+$|pg_table_size|pg_database_size",
        r"(?<=\|)\d+ (bytes|kB|MB)(?=\|)",
    ),
    Difference(
        "Quiver has a database and a role called quiver, which add one row to their lists.",
        r"^\\(l|du)$|FROM pg_catalog\.pg_database d|FROM pg_catalog\.pg_roles r\s+WHERE",
        r"^quiver\|.*\n|^SELECT \d+$|^\(\d+ rows\)$",
    ),
]
# Defects of Quiver. This list may only become shorter.
KNOWN = [
    Difference(
        "A CASE with a result of type name has the type text.",
        r'AS (collation_schema|access_method_name|"Function")|END AS collation,',
        r"((?<=collation_schema )|(?<=access_method_name )|(?<=Function )|(?<=collation ))(name|text)\b",
    ),
    Difference(
        "pg_get_expr ignores its argument `pretty` for a generated column.",
        r"^\\d\+? items$|pg_get_expr\(d\.adbin, d\.adrelid, true\)",
        r"price \* 2::numeric|\(price \* \(2\)::numeric\)",
    ),
    Difference(
        "pg_attribute has no rows for system columns.",
        r"AS is_autofield",
        r"^(cmax|cmin|ctid|tableoid|xmax|xmin)\|.*\n|^SELECT \d+$",
    ),
    Difference(
        "pg_constraint lacks the constraints of the domains in information_schema.",
        r'^-- parameters: \[true, 0, "d"\].*AS domain_constraints',
        r'(?<=\|information_schema\|)(\{"CHECK .*_check\}|NULL\|NULL)',
    ),
    Difference(
        "The databases postgres, template0 and template1 have no comments.",
        r"pg_database_size",
        r"(?<=\|pg_default\|).*",
    ),
    Difference("plpgsql has no default version.", r"^\\dx$", r"(?<=^plpgsql\|1\.0\|)(1\.0)?(?=\|)", since_psql=18),
]

# The objects that had these OIDs during the recordings.
RECORDED_OIDS = {"16389": "'vector_in'::regproc", "16396": "'parent'::regclass", "16407": "'items'::regclass"}
# Lower OIDs are the same in every PostgreSQL, and drivers rely on them.
FIRST_VARIABLE_OID = 10_000
NAMES_OF_OIDS = f"""
    SELECT * FROM (
        SELECT oid, 'relation ' || relname FROM pg_class UNION ALL
        SELECT oid, 'type ' || typname FROM pg_type UNION ALL
        SELECT oid, 'function ' || proname FROM pg_proc UNION ALL
        SELECT oid, 'access method ' || amname FROM pg_am UNION ALL
        SELECT c.oid, amname || ' class ' || opcname FROM pg_opclass c JOIN pg_am a ON a.oid = opcmethod
    ) objects WHERE oid >= {FIRST_VARIABLE_OID}"""
# SQLAlchemy casts this array of OIDs to bigint[].
OIDS_AS_NUMBERS = "elements_opclass"
# One row with one text column, in the binary format of COPY.
COPIED = b"PGCOPY\n\xff\r\n\0" + struct.pack("!iihi6sh", 0, 0, 1, 6, b"copied", -1)


class Client(Session):
    """A session that translates between the OIDs of the recordings, those of its server, and names."""

    def __init__(self, url: str) -> None:
        super().__init__(url)
        with psycopg.connect(url) as connection:
            self.objects = {str(oid): name for oid, name in connection.execute(NAMES_OF_OIDS)}
            oids = connection.execute(f"SELECT {', '.join(f'{it}::oid' for it in RECORDED_OIDS.values())}").fetchone()
        self.oids = dict(zip(RECORDED_OIDS, map(str, oids), strict=True))

    def replay(self, recorded: str) -> list[Answer]:
        """Uses the extended protocol for a statement with parameters, and the simple protocol for the others."""
        text = re.sub(rf"\b({'|'.join(self.oids)})\b", lambda oid: self.oids[oid[0]], recorded)
        if header := re.match(r"-- parameters: (.*)\n", text):
            values = [str(value).encode() for value in json.loads(header[1])]
            self.pgconn.send_query_params(text[header.end() :].encode(), values)
        else:
            self.pgconn.send_query(text.encode())
        answers = []
        while (result := self.pgconn.get_result()) is not None:
            if result.status == pq.ExecStatus.COPY_IN:
                self.pgconn.put_copy_data(COPIED)
                self.pgconn.put_copy_end()
            else:
                answers.append(self.answer(result, Statement(text, "captured")))
        return answers

    def text_of(self, answers: list[Answer], is_ordered: bool) -> str:
        lines = []
        for answer in answers:
            columns = list(zip(answer.names, answer.types, strict=True))
            rows = ["|".join(map(self.cell, columns, row)) for row in answer.rows]
            lines.append(", ".join(f"{name} {type_name}" for name, type_name in columns))
            lines += rows if is_ordered else sorted(rows)
            lines.append(f"ERROR {answer.sqlstate}" if answer.sqlstate else answer.tag)
        return "".join(f"{line}\n" for line in lines)

    def cell(self, column: tuple[str, str], value: bytes | None) -> str:
        name, type_name = column
        if type_name == "oid" or name == OIDS_AS_NUMBERS:
            return re.sub(r"\d+", lambda oid: self.objects.get(oid[0], oid[0]), shown_value(value))
        return shown_value(value).replace("\n", r"\n")


def statements(client: str) -> list[str]:
    return [statement.strip() for statement in (RECORDINGS / f"queries_{client}.sql").read_text().split("\n;\n")]


def has_order(statement: str) -> bool:
    return bool(getattr(pglast.parse_sql(statement)[0].stmt, "sortClause", None))


@functools.cache
def psql_version() -> int:
    return int(re.search(r"\d+", subprocess.check_output(["psql", "--version"], text=True))[0])


def problems(subject: str, expected: str, found: str) -> Iterator[str]:
    """Reports differences that no exception covers, and exceptions that are not needed."""

    def diff(exceptions: list[Difference]) -> str:
        texts = [expected, found]
        for exception in exceptions:
            texts = [re.sub(exception.ignored, "", text, flags=re.MULTILINE) for text in texts]
        return "".join(difflib.unified_diff(*(text.splitlines(True) for text in texts), "PostgreSQL", "Quiver", n=1))

    exceptions = [it for it in LEGITIMATE + KNOWN if it.applies_to(subject) and it.since_psql <= psql_version()]
    if unexplained := diff(exceptions):
        yield f"{subject}\n{unexplained}"
    for exception in exceptions:
        if not diff([other for other in exceptions if other is not exception]):
            yield f"{subject}\nno longer needs this exception, so remove it: {exception.reason}"


@pytest.fixture
def databases(reference: Session, quiver: Session) -> Iterator[list[str]]:
    """The connection strings of a new database with the objects, in PostgreSQL and in Quiver."""
    urls = [make_conninfo(session.url, dbname=DATABASE) for session in (reference, quiver)]
    for session, url in zip((reference, quiver), urls, strict=True):
        with psycopg.connect(session.url, autocommit=True) as connection:
            connection.execute(f"DROP DATABASE IF EXISTS {DATABASE} WITH (FORCE)")
            connection.execute(f"CREATE DATABASE {DATABASE}")
            connection.execute(f"ALTER DATABASE {DATABASE} SET work_mem = '8MB'")
        with psycopg.connect(url, autocommit=True) as connection:
            for statement in pglast.split((RECORDINGS / "objects.sql").read_text()):
                connection.execute(statement)
    yield urls
    for session in (reference, quiver):
        with psycopg.connect(session.url, autocommit=True) as connection:
            connection.execute(f"DROP DATABASE {DATABASE} WITH (FORCE)")


@pytest.mark.slow
@pytest.mark.parametrize("client", CLIENTS)
def test_recorded_statements_have_the_same_answers(databases: list[str], client: str) -> None:
    postgres, quiver = map(Client, databases)
    if client == "django":
        # Django was recorded after Alembic, and inspects its table.
        for session in (postgres, quiver):
            session.replay(next(it for it in statements("alembic") if it.startswith("CREATE TABLE alembic_version")))
    wrong = []

    def compare(statement: str) -> list[Answer]:
        expected, found, is_ordered = postgres.replay(statement), quiver.replay(statement), has_order(statement)
        wrong.extend(problems(statement, postgres.text_of(expected, is_ordered), quiver.text_of(found, is_ordered)))
        return expected

    first = [answer for statement in statements(client) for answer in compare(statement)]
    assert [answer.message for answer in first if answer.sqlstate] == [], "PostgreSQL must accept the recording"
    assert sum(bool(answer.rows) for answer in first) >= CLIENTS[client]
    # The second time, the statements that create the client's tables and rows fail, which compares SQLSTATEs.
    for statement in statements(client):
        if runs.IS_LONG or "pg_catalog." not in statement:
            compare(statement)
    if wrong:
        pytest.fail("\n\n".join(dict.fromkeys(wrong)), pytrace=False)


def psql(url: str) -> list[str]:
    """The output of each meta-command. It has no alignment, so that a value that may differ does not change the other lines."""
    done = subprocess.run(
        ["psql", "--no-psqlrc", "--no-align", "--dbname", url],
        input="".join(f"\\echo {SEPARATOR}\n{command}\n" for command in META_COMMANDS),
        env=os.environ | {"PGCLIENTENCODING": "UTF8", "LC_ALL": "C"},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        encoding="utf-8",
        timeout=300,
        check=False,
    )
    assert done.returncode == 0, done.stdout
    return done.stdout.split(f"{SEPARATOR}\n")[1:]


@pytest.mark.slow
def test_meta_commands_of_psql_print_the_same(databases: list[str]) -> None:
    wrong = []
    for command, expected, found in zip(META_COMMANDS, *map(psql, databases), strict=True):
        assert expected and not re.search(r"\(0 rows\)|Did not find|ERROR|invalid command", expected), (
            f"{command}\n{expected}"
        )
        wrong += problems(command, expected, found)
    if wrong:
        pytest.fail("\n\n".join(wrong), pytrace=False)


def test_every_recording_is_replayed_and_every_exception_has_a_subject() -> None:
    assert {path.stem.removeprefix("queries_") for path in RECORDINGS.glob("queries_*.sql")} == set(CLIENTS)
    subjects = [*META_COMMANDS, *(statement for client in CLIENTS for statement in statements(client))]
    assert [it.reason for it in LEGITIMATE + KNOWN if not any(map(it.applies_to, subjects))] == []
