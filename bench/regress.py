"""Sends the statements of PostgreSQL 15's regression tests to PostgreSQL and Quiver, and compares the answers.

    apt-get source postgresql-15
    target/clients/bin/python bench/regress.py PROGRAM postgresql-15-*/src/test/regress [--files plpgsql triggers]

Two answers are alike if they have the same rows in any order, or the same SQLSTATE. The files run in the order of their schedule
in one database, so one refused statement can make many later ones fail. The report charges those to the first refusal. It
follows names and aborted transactions to do so, which makes its counts estimates.

Statements that run programs, load libraries, use the server's files, connect elsewhere or need psql's variables are neither sent
nor counted. The tests' data files are sent through COPY FROM STDIN. PostgreSQL needs the UTF-8 locales en_US, de_DE, sv_SE
and tr_TR to run the tests of collations.
"""

import argparse
import contextlib
import hashlib
import json
import os
import re
import select
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

import psycopg
from harness import servers
from psycopg import pq

TOKEN = re.compile(
    r"""(?P<comment>--[^\n]*) | (?P<block>/\*) | \\; | (?P<command>\\[^\n]*)
    | [eE]'(?:[^'\\]|\\.|'')*' | '[^']*' | "[^"]*" | (?P<tag>\$(?:[^\W\d]\w*)?\$).*?(?P=tag)
    | :: | (?P<variable>(?<![\w\[]):(?:'\w+'|"\w+"|(?!NULL)[^\W\d]\w*)) | \w[\w$]* | \s+ | .""",
    re.VERBOSE | re.DOTALL,
)
COMMENT_EDGE = re.compile(r"/\*|\*/|\Z")
# Some COPY statements are meant to fail and have no data. A comment or another statement follows those.
COPY_DATA = re.compile(r"[^\n]*\n((?:(?!--|(?:copy|select|create|drop|rollback)\b)[^\n]*\n)*?)\\\.\n", re.IGNORECASE)
NOT_SENT = re.compile(
    r"""\bprogram\s+e?['$] | \bsubscription\b | \bdblink | \bhost\s+' | ^load\b | ^alter\s+system | \blanguage\s+'?c\b
    | ^copy\b.*\b(from|to)\s+' | \blocation\s+'[^'] | \b(lo_import|lo_export|pg_read_\w*file|pg_stat_file|pg_ls_dir)\s*\(""",
    re.VERBOSE | re.DOTALL | re.IGNORECASE,
)
TARGET = re.compile(
    r"""(?: (?:create|alter|drop)\b.*?\b
            (?:table|view|index|sequence|type|domain|function|procedure|aggregate|schema|role|user|group|trigger|policy|collation)
        | (?:insert|merge)\s+into | update | delete\s+from | copy | truncate(?:\s+table)? | declare | prepare | savepoint
    )\s+(?:if\s+(?:not\s+)?exists\s+|only\s+)?(?:\w+\.)?"?(?!on\b)(\w+)""",
    re.VERBOSE | re.DOTALL,
)
# A statement hangs if it runs this much longer than its timeout.
GRACE_SECONDS = 15
CRASH, HANG, PLAN = "crash", "hang", "the output of EXPLAIN"
WRONG_ROWS, ACCEPTED = "different rows", "accepted although PostgreSQL refuses it"


class Statement(NamedTuple):
    file: str
    line: int
    # Counts the reconnections within the file.
    session: int
    text: str
    copy_data: str


class Answer(NamedTuple):
    sqlstate: str = ""
    # The error message, or the first rows.
    summary: str = ""
    digest: str = ""

    def is_like(self, other: "Answer") -> bool:
        return (self.sqlstate, self.digest) == (other.sqlstate, other.digest)


class Difference(NamedTuple):
    statement: Statement
    expected: Answer
    actual: Answer

    def __str__(self) -> str:
        return (
            f"    -- {self.statement.file}.sql:{self.statement.line}\n    {' '.join(self.statement.text.split())[:500]}\n"
            f"    -- PostgreSQL: {self.expected.sqlstate} {self.expected.summary}\n"
            f"    -- Quiver:     {self.actual.sqlstate} {self.actual.summary}\n"
        )


def end_of_comment(script: str, position: int) -> int:
    depth = 1
    for edge in COMMENT_EDGE.finditer(script, position):
        depth += 1 if edge[0] == "/*" else -1
        if depth == 0:
            return edge.end()
    return len(script)


def read_statements(directory: Path, name: str) -> Iterator[Statement]:
    """Splits a script where psql would."""
    script = (directory / "sql" / f"{name}.sql").read_text(errors="replace")
    position = depth = blocks = session = 0
    text, data, data_file, has_variable = "", "", "", False
    while token := TOKEN.match(script, position):
        position, word = token.end(), token[0].lower()
        ends = word == ";" and depth <= 0 and blocks == 0
        if token["block"]:
            position = end_of_comment(script, position)
            text += " "
        elif token["command"]:
            ends = word.startswith((r"\g", r"\crosstabview"))
            session += bool(re.match(r"\\c(onnect)?\b", word))
            if word.startswith(r"\set filename"):
                found = re.search(r":abs_srcdir '/(data/[\w.]+)'", word)
                data_file = found[1] if found else ""
            elif word.startswith(r"\copy") and "stdin" in word and (inline := COPY_DATA.match(script, position)):
                position = inline.end()
        elif word == ":'filename'" and data_file and text.lower().rstrip().endswith("from"):
            text, data = text + "STDIN", (directory / data_file).read_text()
        elif not token["comment"] and not ends:
            depth += (word == "(") - (word == ")")
            if blocks or (word == "atomic" and text.lower().rstrip().endswith("begin")):
                blocks += (word in ("atomic", "case")) - (word == "end")
            has_variable |= bool(token["variable"])
            text += ";" if word == r"\;" else token[0]
        if ends:
            text = text.strip()
            line = script.count("\n", 0, position) - text.count("\n") + 1
            if (
                not data
                and re.search(r"(?i)\bfrom\s+std(in|out)\b", text)
                and (inline := COPY_DATA.match(script, position))
            ):
                data, position = inline[1], inline.end()
            if text and not has_variable and not NOT_SENT.search(text):
                yield Statement(name, line, session, text, data)
            text, data, has_variable, depth = "", "", False, 0


def ask(connection: pq.abc.PGconn, statement: Statement, seconds: float) -> Answer:
    """Sends a simple query. Raises TimeoutError if the server hangs, and OperationalError if the connection breaks."""
    deadline = time.monotonic() + seconds

    def wait() -> None:
        writers = [connection.socket] if connection.flush() else []
        left = deadline - time.monotonic()
        if left <= 0 or not any(select.select([connection.socket], writers, [], left)):
            raise TimeoutError
        connection.consume_input()

    rows: list[bytes] = []
    error = None
    connection.send_query(statement.text.encode())
    while True:
        while connection.is_busy():
            wait()
        if (result := connection.get_result()) is None:
            break
        if result.status == pq.ExecStatus.COPY_IN:
            connection.put_copy_data(statement.copy_data.encode())
            connection.put_copy_end()
        elif result.status == pq.ExecStatus.COPY_OUT:
            while (chunk := connection.get_copy_data(1))[0] >= 0:
                if chunk[0]:
                    rows.append(bytes(chunk[1]))
                else:
                    wait()
        elif result.status == pq.ExecStatus.FATAL_ERROR:
            sqlstate = result.error_field(pq.DiagnosticField.SQLSTATE) or CRASH.encode()
            message = result.error_field(pq.DiagnosticField.MESSAGE_PRIMARY) or b""
            error = Answer(sqlstate.decode(), " ".join(message.decode(errors="replace").split())[:300])
        else:
            for row in range(result.ntuples):
                values = (result.get_value(row, column) for column in range(result.nfields))
                rows.append(b"|".join(rb"\N" if value is None else value for value in values))
    content = b" ; ".join(sorted(rows))
    summary = f"{len(rows)} rows {content[:300].decode(errors='replace')!r}"
    return error or Answer("", summary, hashlib.sha256(content).hexdigest()[:16])


Start = Callable[[], contextlib.AbstractContextManager[servers.Server]]


def run(start: Start, statements: list[Statement], timeout: float) -> list[Answer]:
    """Runs all statements in one database, and restarts the server after a crash or a hang."""
    answers: list[Answer] = []
    while len(answers) < len(statements):
        # On exit, the harness asserts that the server is alive. The answers already record that it is not.
        with contextlib.suppress(AssertionError), start() as server:
            answers += run_until_failure(server, statements[len(answers) :], timeout)
    return answers


def run_until_failure(server: servers.Server, statements: list[Statement], timeout: float) -> Iterator[Answer]:
    options = f"-c statement_timeout={int(timeout * 1000)}"
    session = None
    with contextlib.ExitStack() as stack:
        for statement in statements:
            try:
                if session != (statement.file, statement.session):
                    session = (statement.file, statement.session)
                    print(statement.file, end=" ", file=sys.stderr, flush=True)
                    stack.close()
                    connection = psycopg.connect(server.url(), options=options, connect_timeout=GRACE_SECONDS)
                    stack.callback(connection.close)
                yield ask(connection.pgconn, statement, timeout + GRACE_SECONDS)
            except TimeoutError:
                if server.pid:
                    os.kill(server.pid, signal.SIGKILL)
                yield Answer(HANG, "no answer after the statement timeout")
                return
            except psycopg.OperationalError as error:
                yield Answer(CRASH, str(error).splitlines()[0])
                return


@contextlib.contextmanager
def postgresql(binaries: Path, directory: str) -> Iterator[servers.Server]:
    # PostgreSQL refuses to run as root.
    user = servers.NOBODY if os.getuid() == 0 else None
    if user:
        os.chown(directory, user, user)

    def call(program: str, *arguments: str) -> None:
        command = [str(binaries / program), "-D", "data", *arguments]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL, cwd=directory, user=user, group=user)

    if not Path(directory, "data").exists():
        call("initdb", "-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale=C.UTF-8", "--no-sync")
    port = servers.free_port()
    options = f"-p {port} -k {directory} -c listen_addresses=127.0.0.1 -c timezone=UTC -c fsync=off -c jit=off"
    call("pg_ctl", "-o", options, "-l", "log", "-w", "start")
    try:
        yield servers.Server("127.0.0.1", port)
    finally:
        call("pg_ctl", "-m", "immediate", "-w", "stop")


def reference_answers(binaries: Path, statements: list[Statement], cache: Path) -> list[Answer]:
    """PostgreSQL's answers. They depend on the earlier files, so each choice of files has its own entry in the cache."""
    version = subprocess.check_output([binaries / "postgres", "--version"])
    path = cache / f"postgresql-{hashlib.sha256(version + json.dumps(statements).encode()).hexdigest()[:16]}.json"
    if not path.exists():
        with tempfile.TemporaryDirectory(prefix="regress-") as directory:
            path.write_text(json.dumps(run(lambda: postgresql(binaries, directory), statements, timeout=60)))
    return [Answer(*fields) for fields in json.loads(path.read_text())]


def check_versions(binaries: Path, directory: Path) -> None:
    """A minor release adds tests for the bugs that it fixes, and an older server would give wrong answers to compare with."""
    configure = directory.resolve().parents[2] / "configure.ac"
    tests = re.search(r"AC_INIT\(\[PostgreSQL\], \[(.+?)\]", configure.read_text()) if configure.exists() else None
    server = subprocess.check_output([binaries / "postgres", "--version"], text=True).split()[2]
    if tests and tests[1] != server:
        sys.exit(f"The tests are those of PostgreSQL {tests[1]}, but the server in {binaries} is version {server}.")


def own_cause(difference: Difference) -> str:
    """A description that differences of the same kind share."""
    statement, expected, actual = difference
    if not actual.sqlstate:
        if expected.sqlstate:
            return ACCEPTED
        return PLAN if statement.text.lower().startswith("explain") else WRONG_ROWS
    message = re.sub(r"\(.*\)", "(…)", actual.summary)
    if not re.match(r"type |syntax error|unrecognized|language ", message):
        message = re.sub(r'"[^"]*"|\b\d+\b', "…", message)
    note = " (PostgreSQL gives another error)" if expected.sqlstate and actual.sqlstate != "0A000" else ""
    return f"{actual.sqlstate} {message[:120]}{note}"


def by_root_cause(differences: list[Difference]) -> dict[str, list[Difference]]:
    causes = defaultdict(list)
    # For each object that a failed statement should have created or changed, the cause of that failure. Tests reuse names, so
    # a changed object is remembered within its file only.
    missing: dict[str, str] = {}
    changed: dict[tuple[str, str], str] = {}
    last_error = ""
    for difference in differences:
        statement, expected, actual = difference
        text = statement.text.lower()
        earlier: list[str | None] = []
        if actual.sqlstate == "25P02":
            earlier.append(last_error)
        elif actual.sqlstate not in ("0A000", "42601", "57014", "XX000", CRASH, HANG):
            if absent := re.match(r'(?!column).*?(\w+)(?:\[\])?(?:"|\(.*\))? does not exist', actual.summary):
                earlier.append(missing.get(absent[1]))
            if not absent or actual.sqlstate != "42883":
                earlier += [changed.get((statement.file, word)) for word in re.findall(r"\w{2,}", text)]
        cause = next(filter(None, earlier), own_cause(difference))
        causes[cause].append(difference)
        if actual.sqlstate:
            last_error = cause
            if not expected.sqlstate and (target := TARGET.match(text)):
                if text.startswith("drop") and "does not exist" in actual.summary:
                    missing.pop(target[1], None)
                    changed.pop((statement.file, target[1]), None)
                else:
                    missing[target[1]] = changed[statement.file, target[1]] = cause
    return causes


def report(statements: list[Statement], differences: list[Difference]) -> Iterator[str]:
    causes = by_root_cause(differences)
    yield "## Crashes, hangs and internal errors\n"
    yield from (str(each) for each in differences if each.actual.sqlstate in (CRASH, HANG, "XX000"))
    yield "## Root causes, by statements lost\n"
    for cause, lost in sorted(causes.items(), key=lambda entry: -len(entry[1]))[:300]:
        files = Counter(each.statement.file for each in lost).most_common(3)
        yield f"### {len(lost)}: {cause} [{', '.join(f'{name} {count}' for name, count in files)}]\n\n{lost[0]}"
    yield "## Files\n\n| file | statements | lost |\n|---|---|---|"
    totals = Counter(statement.file for statement in statements)
    for name, count in Counter(each.statement.file for each in differences).most_common():
        yield f"| {name} | {totals[name]} | {count} |"
    for cause in [WRONG_ROWS, ACCEPTED]:
        yield f"\n## Wrong answers: {cause}\n"
        yield from map(str, causes.get(cause, []))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", help="a quiver binary")
    parser.add_argument("directory", type=Path, help="src/test/regress in PostgreSQL's source")
    parser.add_argument("--files", nargs="+", metavar="NAME", help="run only these tests, after test_setup")
    parser.add_argument("--timeout", type=float, default=2, help="Quiver's statement timeout, in seconds")
    parser.add_argument("--postgresql", type=Path, default="/usr/lib/postgresql/15/bin", help="PostgreSQL's binaries")
    parser.add_argument(
        "--output", type=Path, default="bench/out/regress", help="directory for the report and the cache"
    )
    arguments = parser.parse_args()

    check_versions(arguments.postgresql, arguments.directory)
    schedule = (arguments.directory / "parallel_schedule").read_text()
    names = " ".join(re.findall(r"(?m)^test:(.*)", schedule)).split()
    if arguments.files:
        if unknown := set(arguments.files) - set(names):
            parser.error(f"the schedule does not have {', '.join(sorted(unknown))}")
        names = [name for name in names if name in ["test_setup", *arguments.files]]
    statements = [statement for name in names for statement in read_statements(arguments.directory, name)]

    arguments.output.mkdir(parents=True, exist_ok=True)
    expected = reference_answers(arguments.postgresql, statements, arguments.output)
    with tempfile.TemporaryDirectory(prefix="regress-") as directory:
        actual = run(
            lambda: servers.quiver(arguments.program, directory, has_nodes=False), statements, arguments.timeout
        )
    differences = [
        Difference(*each) for each in zip(statements, expected, actual, strict=True) if not each[1].is_like(each[2])
    ]

    alike = len(statements) - len(differences)
    share = f"{alike:,} of {len(statements):,} statements ({alike / len(statements):.1%}) are answered alike."
    causes = by_root_cause(differences)
    share += (
        f" Of the others, {len(causes[PLAN]):,} show another plan, {len(causes[WRONG_ROWS]):,} give other rows,"
        f" and {len(causes[ACCEPTED]):,} are wrongly accepted."
    )
    (arguments.output / "differences.jsonl").write_text("".join(f"{json.dumps(each)}\n" for each in differences))
    (arguments.output / "report.md").write_text("\n".join([share, "", *report(statements, differences)]))
    print(f"\n{share} See {arguments.output / 'report.md'}.")


if __name__ == "__main__":
    main()
