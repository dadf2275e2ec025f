"""The steps of each mode of `scripts/test`, and their order.

All lints end before the first test starts. Two sequences of tests then run side by side: one begins with the clusters, which
mostly wait, and the other has the suites that mostly compute. That keeps two cores busy, and more load would only make the nodes
of the clusters miss their deadlines.
"""

import dataclasses
import os
import shutil
import sys
from collections.abc import Callable
from pathlib import Path

from . import clients, rust
from .paths import BINARIES, INSTALLED, ROOT, TARGET, VENV
from .schedule import Runner, Step

# The variables of Quiver that a user may set for a run. All others are removed.
USER_VARIABLES = {"QUIVER_CHROMIUM", "QUIVER_JDBC_JAR", "QUIVER_SCREENSHOTS", "QUIVER_SHARED"}
PROGRAMS = {
    "QUIVER_BIN": str(BINARIES / "quiver"),
    "QUIVER_S3_SERVER": str(BINARIES / "s3-server"),
    "QUIVER_RUST_CLIENTS": str(BINARIES / "rust-clients"),
}
# `scripts/test tools` runs the tests of dumps that take long.
SLOW_DUMPS = "test_dumps.py or pginstall18 or pg_dumpall"
# The default mode leaves out these tests of the server's binary, as it does the Python tests marked `slow`.
SLOW_SERVER_TESTS = [
    "sql::files_answer_the_same_through_a_follower",
    "sql::files_answer_the_same_when_they_spill",
    "sql::files_answer_the_same_without_optimizations",
    "wordnet::the_same_from_a_bucket",
]


def pytest(*arguments: str, workers: int = 1, venv: Path = VENV, **env: str) -> Callable[[Runner], None]:
    def run(runner: Runner) -> None:
        # A worker runs whole files, because the tests of a file share a server.
        parallel = ["-n", str(workers), "--dist", "loadfile", "--no-loadscope-reorder"] if workers > 1 else []
        options = ["-q", "-p", "no:cacheprovider", "--durations", "10", f"--junitxml={runner.log.with_suffix('.xml')}"]
        runner.run(venv / "bin" / "python", "-m", "pytest", *options, *parallel, *arguments, env=PROGRAMS | env)

    return run


def lint_python(runner: Runner) -> None:
    runner.run("scripts/lint-python", VENV, TARGET / "mypy")


def lint_console(runner: Runner) -> None:
    if not clients.NODE.is_there():
        runner.skip("the lints of the console", clients.NEEDS_NODE)
        return
    # The linters look for their packages beside the sources, so they check a copy.
    source, packages, copy = ROOT / "src" / "quiver" / "console", INSTALLED / "console-linters", INSTALLED / "console"
    clients.install_npm_packages(runner, source, packages)
    shutil.rmtree(copy, ignore_errors=True)
    shutil.copytree(source, copy, ignore=shutil.ignore_patterns("node_modules"))
    (copy / "node_modules").symlink_to(packages / "node_modules")
    runner.run("npm", "run", "check", cwd=copy)


def test_units(runner: Runner) -> None:
    rust.run_tests(runner, rust.UNIT_TESTS)


def test_server(runner: Runner) -> None:
    arguments = [f"--skip={name}" for name in SLOW_SERVER_TESTS if os.environ.get("QUIVER_SKIP_SLOW")]
    if not shutil.which("openssl") or not clients.psql_has_tls():
        runner.skip("the tests of TLS", "needs openssl and psql (apt-get install openssl postgresql-client)")
        arguments += ["--skip", "tls::"]
    if os.environ.get("QUIVER_LONG"):
        shared = Path(os.environ.get("QUIVER_SHARED", ROOT.parent / "shared")).resolve()
        if (shared / "data" / "wordnet").is_dir():
            os.environ["QUIVER_SHARED"] = str(shared)
            arguments += ["--include-ignored"]
        else:
            runner.skip("the test with all of WordNet", "needs its embeddings in $QUIVER_SHARED/data/wordnet")
    rust.run_tests(runner, rust.SERVER_TESTS, arguments)


def test_packages(runner: Runner) -> None:
    if not shutil.which("dpkg-deb"):
        runner.skip("the wheel and the Debian package", "needs dpkg-deb, which Debian and Ubuntu have")
        return
    output = BINARIES / "packages"
    output.mkdir(exist_ok=True)
    # Most of the binary is symbols, which would take longer to compress than the test takes.
    runner.run("strip", "-o", output / "quiver", BINARIES / "quiver")
    pinned = {"PIP_CONSTRAINT": (ROOT / "tests" / "requirements.txt").as_uri()}
    options = ["--program", str(output / "quiver"), "--output", str(output), "--fast"]
    runner.run(sys.executable, "scripts/package", *options, env=pinned)


def test_console(runner: Runner) -> None:
    runner.run("tests/console/run", TARGET, env=PROGRAMS)


FORMAT = Step("rustfmt", rust.check_format)
PACKAGES = Step("install Python packages", clients.install_python_packages)
CLIENTS = Step("install clients", clients.install_programs, needs=[PACKAGES.name])
LINTS = [
    Step("Python lints", lint_python, needs=[PACKAGES.name]),
    Step("console lints", lint_console, needs=[CLIENTS.name]),
]
BUILD = Step("build and clippy", rust.build)
# The simulations among the unit tests yield to all other threads, so they come last.
UNITS = Step("unit tests", test_units, needs=[BUILD.name], after=["packages"], is_test=True)


def suite(name: str, action: Callable[[Runner], None], *after: str) -> Step:
    """A step that tests the server's binary."""
    return Step(
        name, action, needs=[BUILD.name, CLIENTS.name], after=[*(lint.name for lint in LINTS), *after], is_test=True
    )


def tests() -> list[Step]:
    usual = ["-k", f"not ({SLOW_DUMPS})"]
    # These cases expect a plan that an optional rule chooses, such as the use of an index.
    by_plan = "page-fails-on-later-row or hybrid-index-lost or search-index-limits or plans-of-null-tests"
    # These cases test rules without which their statements take quadratic time and come near the limit of a case.
    left_out = f"{by_plan} or subqueries-for-many-rows or values-of-many-rows or expansions-of-long-values"
    unoptimized = pytest("-k", f"not ({left_out})", "tests/cases", QUIVER_TEST_TOPOLOGY="unoptimized")
    share = [] if os.environ.get("QUIVER_LONG") else ["-k", "apps- or search- or hybrid-"]
    parameterized = pytest(*share, "tests/cases", QUIVER_TEST_TOPOLOGY="parameterized")
    drivers = ["-k", "asyncpg or defaults", "tests/clients/test_asyncpg.py", "tests/clients/test_java.py"]
    queries = ["--queries=100"] if os.environ.get("QUIVER_SKIP_SLOW") else []
    spilling = pytest("tests/differential/test_queries.py", *queries, QUIVER_TEST_TOPOLOGY="spilling")
    return [
        BUILD,
        suite("clusters", pytest(*usual, "tests/cluster", "tests/released", "tests/manual", workers=2)),
        suite("drivers through a follower", pytest(*drivers, QUIVER_TEST_TOPOLOGY="follower"), "clusters"),
        suite("cases without optimizations", unoptimized, "drivers through a follower"),
        suite("cases with parameters", parameterized, "cases without optimizations"),
        suite("queries that spill", spilling, "cases with parameters"),
        suite("Python module", pytest("tests/wheel"), "queries that spill"),
        suite("packages", test_packages, "Python module"),
        UNITS,
        suite("server tests", test_server),
        suite(
            "clients and PostgreSQL's answers",
            # One worker runs all cases, which takes nearly as long as the step. They start first, or a core would idle at the end.
            pytest(*usual, "tests/cases", "tests/differential", "tests/clients", workers=3),
            "server tests",
        ),
    ]


def tools() -> list[Step]:
    build = Step("build without test features", rust.build_as_released)
    dumps = ["tests/differential/test_pg_dump.py", "tests/released/test_dumps.py"]

    def test_applications(runner: Runner) -> None:
        if not clients.NODE.is_there():
            runner.skip("the applications and dumps", clients.NEEDS_NODE)
            return
        runner.run("tests/tools/install", TARGET)
        pytest("tests/tools", *dumps, workers=2, venv=TARGET / "tools", QUIVER_APPS=str(TARGET / "apps"))(runner)

    def test_operations(runner: Runner) -> None:
        if not all(map(shutil.which, ["apt-get", "micromamba", "npm"])):
            runner.skip("the alerts and deployments", "needs apt-get, micromamba and npm to download their tools")
            return
        runner.run("tests/operations/install", TARGET)
        pytest("tests/operations", venv=TARGET / "operations")(runner)

    needs = [build.name, CLIENTS.name]
    return [
        PACKAGES,
        CLIENTS,
        build,
        Step("applications and dumps", test_applications, needs, is_test=True),
        Step("alerts and deployments", test_operations, needs, is_test=True),
        Step("console in a browser", test_console, needs, after=["alerts and deployments"], is_test=True),
        Step("rustdoc", rust.check_documentation, after=["applications and dumps", "console in a browser"]),
    ]


def limited(steps: list[Step], minutes_max: int) -> list[Step]:
    return [dataclasses.replace(step, minutes_max=minutes_max) if step.is_test else step for step in steps]


MODES: dict[str, Callable[[], list[Step]]] = {
    # A test that hangs must fail, with its output, before CI gives up on the whole run.
    "default": lambda: [FORMAT, PACKAGES, CLIENTS, *LINTS, *limited(tests(), 45)],
    "full": lambda: [FORMAT, PACKAGES, CLIENTS, *LINTS, *limited(tests(), 90)],
    "quick": lambda: [FORMAT, BUILD, UNITS],
    "tools": tools,
    "long": lambda: [PACKAGES, CLIENTS, *limited(tests(), 240)],
}
