"""Markers that skip a test on a machine that lacks something optional, with a reason that says how to get it.

`tests/conftest.py` lists the skipped tests after the run, and fails them in CI.
"""

import os
import shutil

import pytest

# The Debian package of each optional program.
PACKAGES = {
    "curl": "curl",
    "ip": "iproute2",
    "java": "default-jdk-headless",
    "javac": "default-jdk-headless",
    "openssl": "openssl",
    "setpriv": "util-linux",
}

# `scripts/test` sets the variable if it has unpacked the driver into the target directory.
JDBC_JAR = os.environ.get("QUIVER_JDBC_JAR", "/usr/share/java/postgresql.jar")


def program(*names: str) -> pytest.MarkDecorator:
    """Skips the test unless all these programs are on the PATH."""
    missing = [name for name in names if not shutil.which(name)]
    packages = " ".join(sorted({PACKAGES[name] for name in missing}))
    return pytest.mark.skipif(bool(missing), reason=f"needs {' and '.join(missing)} (apt-get install {packages})")


JDBC = pytest.mark.skipif(
    not os.path.exists(JDBC_JAR),
    reason="needs the JDBC driver (apt-get install libpostgresql-jdbc-java, or set QUIVER_JDBC_JAR)",
)
ROOT = pytest.mark.skipif(os.geteuid() != 0, reason="needs root (run the tests as root in a container or a VM)")
