"""Markers for the prerequisites that only the cluster tests have. `harness.needs` has the common ones."""

import os
from collections.abc import Callable

import pytest
from harness import needs, network

S3 = pytest.mark.skipif(
    not os.environ.get("QUIVER_S3_SERVER"),
    reason="needs an S3 server (build tests/s3-server and set QUIVER_S3_SERVER, as scripts/test does)",
)
TUN = pytest.mark.skipif(
    not os.path.exists(network.TUN),
    reason=f"needs {network.TUN} (modprobe tun, or pass the device to the container)",
)


def own_network(test: Callable) -> Callable:
    """Marks a test that runs a cluster in a `harness.network`, where the nodes need certificates."""
    return needs.ROOT(needs.program("ip", "openssl")(TUN(test)))
