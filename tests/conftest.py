"""What all Python suites share: their server, the selection of slow and long tests, and the report of skipped tests.

The server is started in the topology that QUIVER_TEST_TOPOLOGY names, unless QUIVER_TEST_DSN names a running one.
"""

import os
from collections import defaultdict

import pytest
from harness import runs, servers


def spare_variants(items):
    """The variants that a usual run leaves out of the tests marked `one_of(PARAMETER)`.

    Such a test runs with one value of that parameter, and the next test of its file with the next value.
    """
    files = defaultdict(lambda: defaultdict(list))
    for item in items:
        marker = item.get_closest_marker("one_of")
        parameters = item.callspec.params if hasattr(item, "callspec") else {}
        if marker and marker.args[0] in parameters:
            others = repr({name: value for name, value in parameters.items() if name != marker.args[0]})
            files[item.path][item.originalname, others].append(item)
    for tests in files.values():
        for turn, variants in enumerate(tests.values()):
            yield from (it for it in variants if it is not variants[turn % len(variants)])


def beyond_share(items, name):
    """The variants to leave out of the tests with a marker: all but every Nth if the marker gives a share, and otherwise all."""
    tests = defaultdict(list)
    for item in items:
        if marker := item.get_closest_marker(name):
            tests[item.path, item.originalname, marker.args[0] if marker.args else marker.kwargs.get("share")].append(
                item
            )
    for (_, _, step), variants in tests.items():
        yield from (it for at, it in enumerate(variants) if not step or at % step)


# After `-k`, so that a variant which is asked for by name runs.
@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config, items):
    if not runs.IS_LONG:
        left_out = {item for item in items if item.get_closest_marker("long")}
        left_out.update(spare_variants(items))
        for marker in ["share", "slow"] if runs.SKIPS_SLOW else ["share"]:
            left_out.update(beyond_share([item for item in items if item not in left_out], marker))
        config.hook.pytest_deselected(items=[item for item in items if item in left_out])
        items[:] = [item for item in items if item not in left_out]


def pytest_terminal_summary(terminalreporter):
    """Prints a line for each reason to skip. `scripts/test` lists these lines at its end, and fails on them in CI."""
    skipped = defaultdict(list)
    for report in terminalreporter.stats.get("skipped", []):
        _, _, reason = report.longrepr
        skipped[reason.removeprefix("Skipped: ")].append(report.nodeid.partition("::")[0])
    for reason, files in sorted(skipped.items()):
        terminalreporter.write_line(f"skipped: {len(files)} of the tests in {', '.join(sorted(set(files)))}: {reason}")
    if terminalreporter.stats.get("failed") or terminalreporter.stats.get("error"):
        terminalreporter.write_line(f"This run had QUIVER_SEED={runs.SEED} QUIVER_LONG={int(runs.IS_LONG)}.")


@pytest.fixture(scope="module")
def server():
    """Each test file gets a new server, so that its results do not depend on the files that its worker ran before."""
    if given := os.environ.get("QUIVER_TEST_DSN"):
        yield servers.at(given)
        return
    binary = os.environ.get("QUIVER_BIN")
    if not binary:
        pytest.exit("QUIVER_BIN must name the server's binary, or QUIVER_TEST_DSN a running server", returncode=2)
    topology = servers.TOPOLOGIES.get(os.environ.get("QUIVER_TEST_TOPOLOGY", "single"))
    if not topology:
        pytest.exit(f"QUIVER_TEST_TOPOLOGY must be one of {', '.join(servers.TOPOLOGIES)}", returncode=2)
    with topology(binary) as started:
        yield started
