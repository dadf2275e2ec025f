"""The server that the suites speak to: started for them, in the topology that QUIVER_TEST_TOPOLOGY names, or the one at QUIVER_TEST_DSN."""

import os

import pytest
from harness import servers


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
