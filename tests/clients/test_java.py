"""pgjdbc: Java programs that assert for themselves, once for each way in which the driver can send statements."""

import os
import subprocess
from pathlib import Path

import pytest
from harness import needs

FOLDER = Path(__file__).parent / "java"
DRIVER = Path(needs.JDBC_JAR)
pytestmark = [needs.program("java", "javac"), needs.JDBC]

# Options of the driver's URL. Its own defaults: extended protocol, prepared on the server and binary from the fifth run on.
MODES = {
    "defaults": "",
    "prepared": "prepareThreshold=1",
    "binary": "prepareThreshold=-1",
    "text": "binaryTransfer=false&prepareThreshold=1",
    "unprepared": "prepareThreshold=0",
    "cached": "preferQueryMode=extendedCacheEverything&prepareThreshold=2",
    "simple": "preferQueryMode=simple",
    "strings": "stringtype=unspecified&defaultRowFetchSize=50",
}
GROUPS = ["metadata", "batches", "results", "copy", "sessions"]
# These programs end before the optimising compiler pays off.
QUICK_JIT = "-XX:TieredStopAtLevel=1"


@pytest.fixture(scope="module")
def classes(tmp_path_factory):
    folder = tmp_path_factory.mktemp("classes")
    sources = [str(path) for path in sorted(FOLDER.glob("*.java"))]
    options = [f"-J{QUICK_JIT}", "-Xlint:all", "-Werror", "-encoding", "UTF-8"]
    command = ["javac", *options, "-cp", str(DRIVER), "-d", str(folder), *sources]
    done = subprocess.run(command, capture_output=True, text=True, timeout=300)
    assert done.returncode == 0, done.stdout + done.stderr
    return folder


def run(server, classes, group, options):
    done = subprocess.run(
        ["java", QUICK_JIT, "-Duser.timezone=Europe/Berlin", "-cp", f"{classes}:{DRIVER}", "Main", group, options],
        env={**os.environ, **server.environment},
        capture_output=True,
        text=True,
        timeout=300,
    )
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.slow(share=4)
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("group", ["types", "vectors"])
def test_values(server, classes, group, mode):
    run(server, classes, group, MODES[mode])


@pytest.mark.one_of("mode")
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("group", GROUPS)
def test_java(server, classes, group, mode):
    run(server, classes, group, MODES[mode])


@pytest.mark.slow
@pytest.mark.one_of("mode")
@pytest.mark.parametrize("mode", ["defaults", "prepared", "simple"])
def test_batches_rewritten_by_the_driver(server, classes, mode):
    run(server, classes, "batches", MODES[mode] + "&reWriteBatchedInserts=true")
