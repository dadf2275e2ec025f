"""SQLAlchemy's own tests of a dialect, of PostgreSQL's types and of ON CONFLICT, unchanged and through psycopg2."""

import os
import re
from pathlib import Path
from xml.etree import ElementTree

import psycopg2
import upstream

MODULES = [
    "test/dialect/test_suite.py",
    "test/dialect/postgresql/test_types.py",
    "test/dialect/postgresql/test_on_conflict.py",
    "test/dialect/postgresql/test_reflection.py::ReflectionTest::test_reflection_with_exclude_constraint",
]
# Each range type has the same 1,228 tests, so int4range stands for all six. PGArrayRoundTripTest has all the tests of
# CoreArrayRoundTripTest.
REPETITIONS = ["Int8Range", "NumRange", "DateRange", "DateTimeRange", "DateTimeTZRange", "CoreArray"]
# SQLAlchemy skips tests by the features that it detects, so the number of skipped tests is checked too.
TESTS, SKIPPED = 3629, 104

# The tests expect these objects. SQLAlchemy looks up the type hstore only once, so it must exist before the first connection.
with psycopg2.connect("") as connection, connection.cursor() as cursor:
    cursor.execute("CREATE SCHEMA test_schema; CREATE SCHEMA test_schema_2")
    cursor.execute("CREATE EXTENSION btree_gist; CREATE EXTENSION citext; CREATE EXTENSION hstore")

report = Path("report.xml").absolute()
selection = ["--backend-only", "-k", " and ".join(f"not {name}RoundTripTest" for name in REPETITIONS), *MODULES]
options = [f"--dburi={os.environ['DATABASE_URL']}", f"--junitxml={report}", "-qq", "-rf", "--tb=line", "--assert=plain"]
# With -s, the tests import the installed package and its compiled modules instead of the sources.
upstream.run("-s", "-m", "pytest", "-p", "no:cacheprovider", *options, *selection, cwd=upstream.SOURCE)

cases = ElementTree.parse(report).findall(".//testcase")
# The name of a class ends with the driver and the server's version.
failures = [
    re.sub(r".*\.|_postgresql\+.*", "", case.attrib["classname"]) + "." + case.attrib["name"]
    for case in cases
    if any(outcome.tag in ("failure", "error") for outcome in case)
]
upstream.check_failures(failures, Path(__file__).with_name("known-failures.txt"))
skipped = sum(case.find("skipped") is not None for case in cases)
assert (len(cases), skipped) == (TESTS, SKIPPED), f"{len(cases)} tests, of which {skipped} were skipped"
