"""A browser, a server, and tabs that fail their test if a script throws or a request goes to another host."""

import pytest
from harness import browser, nodes


@pytest.fixture(scope="session")
def chromium():
    with browser.chromium() as started:
        yield started


@pytest.fixture
def tab(chromium):
    """Opens the console at an HTTP port."""
    opened, problems = [], []

    def open_tab(port):
        console = browser.Console(chromium, port)
        console.page.on("pageerror", lambda error: problems.append(error.stack))
        console.page.on("request", lambda it: it.url.startswith(console.url) or problems.append(it.url))
        console.page.on("console", lambda it: "Content Security Policy" in it.text and problems.append(it.text))
        opened.append(console)
        return console

    yield open_tab
    for console in opened:
        console.page.close()
    assert problems == []


@pytest.fixture
def cluster(tmp_path):
    """An empty server on which every role but quiver needs a password."""
    (tmp_path / "hba").write_text("host all quiver all trust\nhost all all all scram-sha-256\n")
    options = ["--hba", str(tmp_path / "hba"), "--archive", str(tmp_path / "archive")]
    with nodes.cluster(nodes.binary(), tmp_path, 1, options=options) as started:
        yield started


@pytest.fixture
def db(cluster):
    with cluster.connect() as connection:
        connection.execute("CREATE EXTENSION IF NOT EXISTS vector")
        yield connection


@pytest.fixture
def console(cluster, tab):
    """A tab that has logged in as a superuser."""
    opened = tab(cluster.node(1).http)
    opened.log_in()
    return opened
