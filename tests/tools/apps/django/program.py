"""Django's own tests of django.contrib.postgres, the JSON functions, introspection and schema changes, through psycopg 3."""

import os
import re
from pathlib import Path

import upstream

MODULES = ["postgres_tests", "db_functions.json", "introspection", "schema"]
# Django skips tests by the features that it detects, so the number of skipped tests is checked too.
TESTS, SKIPPED = 878, 12

# Django creates and drops its own databases, whose names it derives from these. libpq's variables name the server.
databases = {
    alias: {"ENGINE": "django.db.backends.postgresql", "NAME": f"{os.environ['PGDATABASE']}_{alias}"}
    for alias in ("default", "other")
}
Path("settings.py").write_text(f"""
DATABASES = {databases!r}
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
SECRET_KEY = "only for tests"
USE_TZ = False

# The first migration of postgres_tests creates the extension bloom, which Quiver lacks. No test would run if that step failed.
from django.contrib.postgres.operations import BloomExtension
BloomExtension.database_forwards = lambda *arguments: None
""")
os.environ["PYTHONPATH"] = str(Path.cwd())

options = ["--settings=settings", "--noinput", "--parallel=1"]
output = upstream.run("runtests.py", *options, *MODULES, cwd=upstream.SOURCE / "tests")

summary = re.search(r"^Ran (\d+) tests .*\n\n.*skipped=(\d+)", output, re.MULTILINE)
assert summary, "the tests did not finish"
failures = re.findall(r"^(?:ERROR|FAIL|UNEXPECTED SUCCESS): \S+ \((\S+)\)", output, re.MULTILINE)
upstream.check_failures(failures, Path(__file__).with_name("known-failures.txt"))
assert (int(summary[1]), int(summary[2])) == (TESTS, SKIPPED), summary[0]
